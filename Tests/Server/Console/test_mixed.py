from harness import ConsoleTest, expect, wait_for


class MixedTests(ConsoleTest):
    def test_shows_an_etcd_and_how_far_it_is_behind(self):
        *martlets, etcd = self.start(3, etcds=1)
        self.open(martlets[0], "cluster")
        row = self.page.get_by_role("row", name="m3")
        expect(row).to_contain_text("etcd 3.5.1")
        if etcd.leads():
            successor = martlets[1].call("maintenance/status")["header"]["member_id"]
            etcd.call("maintenance/transfer-leadership", targetID=successor)
        wait_for(lambda: any(member.leads() for member in martlets))
        martlets[0].put("a")
        expect(row.get_by_role("cell").nth(3)).to_have_text("0")
        etcd.kill()
        for _ in range(7):
            martlets[0].put("a")
        expect(row.get_by_role("cell").nth(3)).to_have_text("7")
