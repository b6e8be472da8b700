import json

from harness import ConsoleTest, expect, wait_for


class TenantTests(ConsoleTest):
    def setUp(self):
        super().setUp()
        self.member = self.start()
        self.tenants = self.page.get_by_role("region", name="Tenants")
        self.names = self.tenants.locator("td b")

    def define(self, name, prefix, **limits):
        self.member.put(f"__martlet/tenants/{name}", json.dumps({"prefix": prefix, **limits}))

    def test_shows_usage_against_limits(self):
        self.open(self.member, "cluster")
        self.shows("Healthy")
        self.page.keyboard.press("5")
        self.shows("No tenants")
        self.define("ci", "/ci/", max_bytes=10240, write_rate=1 << 20)
        self.define("shop", "<i>é")
        ci, shop = (self.tenants.get_by_role("row", name=name) for name in ("ci", "shop"))
        expect(ci).to_contain_text("of 10 KiB")
        expect(ci).to_contain_text("of 1 MiB/s")
        expect(ci.locator(".badge")).to_have_count(0)
        expect(shop).to_contain_text("no limit")
        expect(shop.locator(".key")).to_have_text("<i>é")
        self.shows("This member has no --auto-compaction-retention")
        self.member.put("/ci/a", "x" * (9216 - 5))
        expect(ci).to_contain_text("9 KiB")
        expect(ci.locator(".badge")).to_have_text("nearly full")
        expect(ci.locator(".bar > span").first).to_have_attribute("style", "width: 90%;")
        ci.get_by_role("link", name="/ci/").click()
        expect(self.rows).to_contain_text(["/ci/", "a"])

    def test_a_tenant_sees_only_itself(self):
        self.define("app", "app/")
        self.define("rival", "shared/")
        self.member.put("__martlet/tenants/<b>odd", "{")
        self.member.enable_auth()
        self.open(self.member, "tenants")
        self.log_in("root")
        expect(self.names).to_have_text(["app", "rival"])
        expect(self.page.get_by_role("region", name="Ignored definitions")).to_contain_text("tenants/<b>odd")
        self.press("Log out")
        expect(self.names).to_have_count(0)
        self.log_in("alice")
        expect(self.names).to_have_text(["app"])
        expect(self.page.get_by_role("region", name="Ignored definitions")).to_have_count(0)

    def test_pages_sorts_and_filters(self):
        for number in range(60):
            self.define(f"t{number:02}", f"/p{number:02}/", max_bytes=1000 + 100 * number)
        self.member.put("/p03/a", "x" * 500)
        self.member.put("/p57/a", "x" * 900)
        self.open(self.member, "tenants")
        expect(self.names).to_have_count(50)
        self.press("Next")
        expect(self.names).to_have_text([f"t{number}" for number in range(50, 60)])
        for order, name in [("Size", "t57"), ("Fullness", "t03"), ("Name", "t00")]:
            self.press(order)
            expect(self.names.first).to_have_text(name)
        self.page.get_by_role("searchbox").fill("/P42")
        expect(self.names).to_have_text(["t42"])
        self.page.get_by_role("searchbox").fill("absent")
        self.shows("No tenant matches")


class QuorumTests(ConsoleTest):
    def test_tenants_show_without_a_quorum(self):
        member, other = self.start(2)
        member.put("__martlet/tenants/app", json.dumps({"prefix": "app/"}))
        member.enable_auth()
        self.open(member, "tenants")
        self.log_in("alice")
        expect(self.page.locator("td b")).to_have_text(["app"])
        other.kill()
        wait_for(lambda: not json.load(member.get("/martlet/v1/cluster"))["has_leader"])
        self.page.reload()
        expect(self.page.locator("td b")).to_have_text(["app"])
