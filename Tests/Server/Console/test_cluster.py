import re

from harness import BINARY, ConsoleTest, Member, expect, wait_for


class ClusterTests(ConsoleTest):
    def row(self, member):
        return self.page.get_by_role("row", name=re.compile(f"^{member.name} "))

    def test_outlasts_its_leader_and_its_quorum(self):
        members = self.start(3)
        members[0].put("app/a", "kept")
        members[0].enable_auth()
        for member in members:
            member.token = members[0].token
        leader = wait_for(lambda: next((member for member in members if member.leads()), None))
        own, other = (member for member in members if member is not leader)
        self.open(own, "cluster")
        self.log_in("alice")
        self.shows("Healthy")
        expect(self.row(leader)).to_contain_text("leader")
        expect(self.row(other).get_by_role("cell")).to_contain_text(["follower", "Martlet 0.", "0"])
        leader.kill()
        expect(self.row(leader)).to_contain_text("unreachable")
        expect(self.page.locator(".badge.good")).to_have_text("leader")
        self.shows("martletctl member replace")
        self.open(own, "keys/app/a")
        self.press("Edit")
        self.submit("Save")

        other.kill()
        self.shows("has had no leader for", "#banner")
        self.page.reload()
        expect(self.rows).to_have_text(["app/", "a"])
        expect(self.value).to_have_text("kept")
        self.press("Edit")
        self.press("Save")
        self.shows("Nothing was changed", "dialog")
        self.press("Cancel")
        self.open(own, "cluster")
        self.shows("martletutl recover")

        own.kill()
        self.shows("does not answer. What you see is from", "#banner")
        # It has forgotten the token, and nobody can log in.
        own.start()
        self.shows("no leader since it started", "#banner")
        self.shows("1 of 3 members reachable")
        other.start()
        expect(self.page.locator("#banner")).to_be_empty()

    def test_shows_priorities(self):
        member = self.start(flags=["--enable-console", "--leader-priority=-7"])
        self.open(member, "cluster")
        self.shows("Priority")
        expect(self.row(member).get_by_role("cell")).to_contain_text(["leader", "-7", "Martlet 0."])

    def test_shows_an_alarm_and_plots(self):
        member = self.start(flags=["--enable-console", "--quota-backend-bytes=1000000"])
        self.open(member, "cluster")
        self.shows("Healthy")
        with self.assertRaises(OSError):
            for i in range(50):
                member.put(f"logs/{i}", "x" * 100_000)
                self.page.wait_for_timeout(100)
        self.shows("NOSPACE alarm of m1: puts are refused. Delete keys")
        self.shows(re.compile(r"writes [\d.]+ m?s"), "[aria-label=Latency]")
        expect(self.page.locator("[aria-label=Size] path.line").first).to_have_attribute("d", re.compile(r"^M\d"))
        self.press("Prefixes")
        self.press("Measure again")
        self.shows("logs/", "[aria-label='Largest prefixes']")

    def test_names_the_prefix_that_fills_a_store_with_a_reserve(self):
        member = self.start(flags=["--enable-console", "--quota-backend-bytes=1000000", "--quota-policy=reserve"])
        self.open(member, "cluster")
        self.shows("Healthy")
        member.put("logs/<b>/1", "x" * 900_000)
        self.shows("The store is filled by logs/%3cb%3e/, which has")
        member.put("other/1", "x" * 200_000)
        self.shows("writers that grow are refused")
        self.shows("If a runaway writes there")

    def test_a_founding_member_claims_no_empty_store(self):
        member = Member(self.directory, 1, 3, ["--enable-console"], BINARY)
        self.addCleanup(member.kill)
        wait_for(lambda: member.get("/version").read())
        self.open(member, "cluster")
        self.shows("KeysUnknown")
        self.shows("The member has not caught up")
