"""Members and a headless Chromium for the console's tests. `make test ONLY=Console` runs them; by hand:

    cd Tests/Server/Console && ../../../.build/peers/python/bin/python3 -m unittest test_keys

MARTLET_BINARY names another server than the debug build, MARTLET_ETCD the etcd for a mixed cluster.
"""

import atexit
import base64
import json
import os
import random
import sys
import tempfile
import unittest
import urllib.request
from pathlib import Path

from playwright.sync_api import expect, sync_playwright

ROOT = Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "Tests/Helpers/Python"))

from launcher import MemberProcess  # noqa: E402
from patience import PATIENCE, wait_for  # noqa: E402

BINARY = os.environ.get("MARTLET_BINARY", str(ROOT / ".build/debug/martlet"))
# An address of its own, so that no other test has its ports.
HOST = "127." + ".".join(str(random.randrange(1, 255)) for _ in range(3))

expect.set_options(timeout=PATIENCE * 1000)
playwright = sync_playwright().start()
browser = playwright.chromium.launch(
    executable_path="/usr/bin/chromium",
    args=["--no-proxy-server", f"--host-resolver-rules=MAP *.test {HOST}, MAP * ~NOTFOUND, EXCLUDE {HOST}"],
)
atexit.register(playwright.stop)
atexit.register(browser.close)


def b64(text):
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


class Member(MemberProcess):
    def __init__(self, directory, number, size, flags, program):
        self.port, self.token = 12379 + 10 * number, None
        self.url = f"http://{HOST}:{self.port}"
        super().__init__(program, f"m{number}", f"{directory}/m{number}", self.url, f"http://{HOST}:{self.port + 1}")
        self.founders = {f"m{n}": f"http://{HOST}:{12380 + 10 * n}" for n in range(1, size + 1)}
        self.flags = ["--bcrypt-cost=4", "--log-level=error", *flags]
        self.start()

    def start(self):
        self.launch(self.flags, self.founders)

    def get(self, path, body=None, **headers):
        headers |= {"Authorization": self.token} if self.token else {}
        request = urllib.request.Request(self.url + path, body, {k.replace("_", "-"): v for k, v in headers.items()})
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE)

    def call(self, method, **request):
        with self.get(f"/v3/{method}", json.dumps(request).encode()) as response:
            return json.load(response)

    def put(self, key, value="", **options):
        return self.call("kv/put", key=b64(key), value=b64(value), **options)["header"]["revision"]

    def put_all(self, keys):
        for i in range(0, len(keys), 128):
            self.call("kv/txn", success=[{"request_put": {"key": b64(key)}} for key in keys[i : i + 128]])

    def row(self, key):
        return self.call("kv/range", key=b64(key)).get("kvs", [None])[0]

    def value(self, key):
        row = self.row(key)
        return row and base64.b64decode(row.get("value", ""))

    def leads(self):
        status = self.call("maintenance/status")
        return status.get("leader") == status["header"]["member_id"]

    def enable_auth(self):
        """alice may write below app/, and read the key `shared/motd` and the prefix `shared/docs/`."""
        for name in ("root", "alice"):
            self.call("auth/user/add", name=name, password=f"{name}'s")
        self.call("auth/role/add", name="app")
        for kind, key, end in [
            ("READWRITE", "app/", "app0"),
            ("READ", "shared/motd", ""),
            ("READ", "shared/docs/", "shared/docs0"),
        ]:
            self.call("auth/role/grant", name="app", perm={"permType": kind, "key": b64(key), "range_end": b64(end)})
        self.call("auth/user/grant", user="root", role="root")
        self.call("auth/user/grant", user="alice", role="app")
        self.call("auth/enable")
        self.token = self.call("auth/authenticate", name="root", password="root's")["token"]


class ConsoleTest(unittest.TestCase):
    """Fails also if the page throws, breaks its policy, or asks another host."""

    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.page = self.enterContext(browser.new_context(ignore_https_errors=True)).new_page()
        self.page.set_default_timeout(PATIENCE * 1000)
        self.faults, self.addresses, self.frames = [], [], []
        self.page.on("pageerror", lambda error: self.faults.append(error.stack))
        self.page.on("console", lambda line: "Security Policy" in line.text and self.faults.append(line.text))
        self.page.on("request", lambda request: self.addresses.append(request.url))
        self.page.on("websocket", lambda socket: self.addresses.append(socket.url))
        self.page.on("websocket", lambda socket: socket.on("framereceived", lambda text: self.frames.append(text)))
        self.dialog = self.page.locator("dialog").last
        self.rows = self.page.locator("[role=treeitem] .label")
        self.value = self.page.locator("pre.value")

    def tearDown(self):
        self.assertEqual(self.faults, [])
        self.assertEqual([url for url in self.addresses if HOST not in url and ".test:" not in url], [])

    def start(self, size=1, flags=("--enable-console",), etcds=0):
        members = []
        for number in range(1, size + 1):
            program, own = (os.environ["MARTLET_ETCD"], ()) if number > size - etcds else (BINARY, flags)
            members.append(Member(self.directory, number, size, own, program))
            self.addCleanup(members[-1].kill)
        for member in members:
            wait_for(lambda member=member: member.get("/health").read())
        return members if size > 1 else members[0]

    def open(self, member, address):
        self.page.goto(f"{member.url}/console/#/{address}")

    def press(self, name, within=None):
        (within or self.page).get_by_role("button", name=name, exact=True).first.click()

    def submit(self, name):
        self.press(name, self.dialog)
        expect(self.page.locator("dialog")).to_have_count(0)

    def log_in(self, name, password=None):
        form = self.page.get_by_role("dialog", name="Log in")
        form.get_by_label("User").fill(name)
        form.get_by_label("Password").fill(password or f"{name}'s")
        self.press("Log in", form)
        if password is None:
            expect(form).to_have_count(0)

    def await_frame(self, word):
        """Playwright passes on events only while it waits."""
        wait_for(lambda: self.page.wait_for_timeout(1) or any(word in frame for frame in self.frames))

    def shows(self, text, selector="main"):
        expect(self.page.locator(selector).last).to_contain_text(text)
