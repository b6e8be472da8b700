import json
import subprocess
import urllib.error

from harness import HOST, ROOT, ConsoleTest, b64, expect

# What a page can try: each way to write, then to read. It gives what it has read.
VISITOR = """async (url) => {
    const put = (key) => JSON.stringify({ key: btoa(key) });
    await fetch(`${url}/v3/kv/put`, { method: "POST", mode: "no-cors", body: put("blind") }).catch(() => {});
    await fetch(`${url}/v3/kv/put`, { method: "POST", mode: "no-cors", body: put("nameless"),
        referrerPolicy: "no-referrer" }).catch(() => {});
    const watch = JSON.stringify({ create_request: { key: btoa("secret"), start_revision: 1 } });
    const text = (path, options) => fetch(url + path, options).then((r) => r.text()).catch(() => "");
    const first = (source) => new Promise((done) => {
        source.onopen = () => source.send?.(watch);
        source.onmessage = ({ data }) => data.includes("events") && done(data);
        source.onerror = () => done("");
    }).finally(() => source.close());
    const answers = [
        await text("/v3/kv/range", { method: "POST", body: put("secret") }),
        await text("/martlet/v1/usage"),
        await first(new WebSocket(url.replace("http", "ws") + "/v3/watch")),
        await first(new EventSource(`${url}/v3/watch?request=${encodeURIComponent(watch)}`)),
    ];
    return answers.filter((answer) => answer.includes(btoa("secret"))).length;
}"""


class UserTests(ConsoleTest):
    def setUp(self):
        super().setUp()
        self.member = self.start()
        self.member.put_all(["app/a", "app/b/c", "other/x", "shared/docs/1", "shared/motd", "shared/private"])
        self.member.enable_auth()

    def test_logs_in_and_out(self):
        self.open(self.member, "keys/other/x")
        self.log_in("root", "wrong")
        self.shows("The name or the password is wrong", "dialog")
        self.log_in("root")
        expect(self.rows).to_have_text(["app/", "other/", "x", "shared/"])
        self.page.reload()
        self.shows("The value is empty")
        stored = self.page.evaluate("({ ...sessionStorage, ...localStorage, cookie: document.cookie })")
        self.assertNotIn("root's", stored.values())
        self.assertEqual([url for url in self.addresses if stored["martlet.token"].split(".")[0] in url], [])
        self.press("Log out")
        self.press("Not now")
        self.shows("Log in to see this")
        expect(self.rows).to_have_count(0)

    def test_a_user_sees_and_changes_only_their_keys(self):
        self.open(self.member, "keys/shared/motd")
        self.log_in("alice")
        expect(self.rows).to_have_text(["app/", "shared/", "docs/", "motd"])
        expect(self.page.locator("[role=treeitem] .note")).to_have_text(["2", "2", "1", ""])
        expect(self.page.get_by_role("button", name="Edit")).to_be_disabled()
        self.member.put("shared/motd", "news")
        expect(self.value).to_have_text("news")
        self.page.get_by_role("searchbox").fill("r")
        expect(self.rows).to_have_text(["shared/docs/1", "shared/motd"])
        self.open(self.member, "keys/shared/private")
        self.shows("None of your roles may read this key")
        self.press("New key")
        self.dialog.get_by_label("Key").fill("other/y")
        self.press("Save")
        self.shows("Your roles do not allow this", "dialog")
        self.dialog.get_by_label("Key").fill("app/y")
        self.submit("Save")
        self.open(self.member, "users")
        self.shows("read and write the prefix app/")
        expect(self.page.get_by_role("button", name="New user")).to_have_count(0)
        self.open(self.member, "cluster")
        self.shows("It needs the role root")
        expect(self.page.get_by_role("region", name="Largest prefixes").locator("a")).to_have_count(4)

    def test_the_endpoints_check_rights_themselves(self):
        alice = self.member.call("auth/authenticate", name="alice", password="alice's")["token"]
        for token, query, status in [
            (None, "prefix=app/", 400),
            (None, "prefix=app/&from=z", 400),
            ("made.1", "prefix=app/", 401),
            (alice, "", 403),
            (alice, "prefix=shared/&contains=p", 403),
            (alice, "from=app/&to=app1", 403),
        ]:
            self.member.token = token
            with self.assertRaises(urllib.error.HTTPError) as refusal:
                self.member.get(f"/martlet/v1/keys?{query}")
            self.assertEqual(refusal.exception.code, status, query)
        self.assertEqual(json.load(self.member.get("/martlet/v1/keys?from=app/&to=app0"))["keys"], 2)
        self.assertEqual(json.load(self.member.get("/martlet/v1/cluster"))["members"][0]["name"], "m1")
        self.member.token = None
        public = json.load(self.member.get("/martlet/v1/cluster"))
        self.assertEqual((public["access"], list(public["members"][0])), ("refused", ["id", "is_connected"]))

    def test_a_draft_outlasts_its_token(self):
        self.open(self.member, "keys/app/a")
        self.log_in("alice")
        self.press("Edit")
        self.dialog.get_by_label("Value").fill("draft")
        self.member.call("auth/user/changepw", name="alice", password="alice's")
        self.log_in("alice")
        self.submit("Save")
        self.assertEqual(self.member.value("app/a"), b"draft")

    def test_root_manages_users_and_roles(self):
        self.open(self.member, "users")
        self.log_in("root")
        self.press("New role")
        self.dialog.get_by_label("Name").fill("ops")
        self.submit("Add")
        self.press("Grant keys", self.page.get_by_role("row", name="ops"))
        self.dialog.get_by_label("Prefix or key").fill("ops/")
        self.submit("Grant")
        permission = {"key": b64("ops/"), "range_end": b64("ops0")}
        self.assertEqual(self.member.call("auth/role/get", role="ops")["perm"], [permission])
        self.press("New user")
        for label, text in [("Name", "bob"), ("Password", "pw"), ("The same again", "pw")]:
            self.dialog.get_by_label(label).fill(text)
        self.submit("Add")
        self.press("Grant role", self.page.get_by_role("row", name="bob"))
        self.dialog.get_by_label("Role").select_option("ops")
        self.submit("Grant")
        self.assertEqual(self.member.call("auth/user/get", name="bob")["roles"], ["ops"])
        self.assertIn("token", self.member.call("auth/authenticate", name="bob", password="pw"))
        self.press("Revoke read the prefix ops/")
        self.submit("Revoke")
        self.assertNotIn("perm", self.member.call("auth/role/get", role="ops"))


class OriginTests(ConsoleTest):
    def visit(self, member, page, target):
        """What a page has read, and how many keys it has written."""
        member.put("secret", "secret")
        self.page.goto(page)
        return self.page.evaluate(VISITOR, target), sum(member.row(key) is not None for key in ("blind", "nameless"))

    def test_make_run_admits_no_other_page(self):
        recipe = subprocess.run(["make", "-sn", "-o", "server", "run"], cwd=ROOT, capture_output=True, text=True).stdout
        flags = recipe.replace("\\\n", "").replace("127.0.0.1", HOST).split("--log-format console")[1].split()
        member = self.start(flags=flags)
        foreign = f"http://evil.test:{member.port}"
        self.assertEqual(self.visit(member, f"{member.peer}/version", member.url), (0, 0))
        # A name that its owner points at the member.
        self.assertEqual(self.visit(member, f"{foreign}/version", member.url), (0, 0))
        self.assertEqual(self.visit(member, f"{foreign}/version", foreign), (0, 0))
        self.page.goto(f"http://evil.test:{member.port + 1}/version")
        status = "([path, method]) => fetch(path, { method }).then((response) => response.status)"
        for request in (["/raft", "POST"], ["/raft/stream/message/1", "GET"], ["/leases", "POST"]):
            self.assertEqual(self.page.evaluate(status, request), 403)
        self.page.set_content(f'<iframe src="{member.url}/console/"></iframe>')
        self.assertEqual(self.page.frames[1].locator("header").count(), 0)
        self.faults.clear()
        # The control: the member's own pages can.
        self.assertEqual(self.visit(member, f"{member.url}/version", member.url), (4, 2))

    def test_by_default_there_is_no_console_and_no_other_page(self):
        member = self.start(flags=[])
        foreign = f"http://evil.test:{member.port}"
        self.assertEqual(self.visit(member, f"{member.peer}/version", member.url), (0, 0))
        self.assertEqual(self.visit(member, f"{foreign}/version", foreign), (0, 0))
        for path in ("/console/", "/martlet/v1/keys", "/martlet/v1/cluster"):
            self.assertEqual(self.page.goto(member.url + path).status, 404)

    def test_cors_admits_a_page(self):
        member = self.start(flags=["--enable-console", f"--cors=http://{HOST}:12390"])
        self.assertEqual(self.visit(member, f"{member.peer}/version", member.url), (4, 2))

    def test_serves_its_files_under_a_name_and_over_tls(self):
        plain, secure = f"http://{HOST}:12389", f"https://{HOST}:12388"
        urls = [f"--listen-client-urls={plain},{secure}", "--advertise-client-urls=http://etcd.test:12389"]
        member = self.start(flags=["--enable-console", "--auto-tls", *urls])
        web = ROOT / "Sources/Server/Console/Web"
        for file in web.rglob("*.*"):
            response = member.get(f"/console/{file.relative_to(web)}")
            self.assertEqual(response.read(), file.read_bytes(), file)
            self.assertIn("default-src 'none'", response.headers["Content-Security-Policy"])
        for url in ("http://etcd.test:12389", secure):
            self.page.goto("about:blank")
            member.put("live", "old")
            self.frames.clear()
            self.page.goto(f"{url}/console#/keys/live")
            expect(self.value).to_have_text("old")
            self.await_frame("created")
            member.put("live", "new")
            self.await_frame("events")
            expect(self.value).to_have_text("new")
