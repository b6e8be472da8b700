import threading
from urllib.parse import quote

from harness import ConsoleTest, b64, expect

MARKUP = "<img src=x onerror=alert(1)><b id=made>"


def field(number, value):
    """Of protobuf, with short values."""
    return bytes([number << 3, value]) if isinstance(value, int) else bytes([number << 3 | 2, len(value)]) + value


def kubernetes(version, kind, fields):
    metadata = field(1, field(1, b"web") + field(3, b"shop"))
    return b"k8s\0" + field(1, field(1, version) + field(2, kind)) + field(2, metadata + fields)


class KeyTests(ConsoleTest):
    def setUp(self):
        super().setUp()
        self.member = self.start()

    def test_browses_by_mouse_and_keyboard(self):
        self.page.goto(self.member.url)
        self.shows("Healthy")
        self.page.keyboard.press("2")
        self.shows("No keys yet")
        self.member.put_all(["app/db/host", "app/db/port", "app/mode", "app/", "/root/a"])
        self.member.put("greeting", "hello")
        expect(self.rows).to_have_text(["/root/", "app/", "greeting"])
        expect(self.page.locator("[role=treeitem] .note")).to_have_text(["1", "4", ""])
        self.rows.last.click()
        expect(self.value).to_have_text("hello")
        self.assertTrue(self.page.url.endswith("/console/#/keys/greeting"))
        for key in ("ArrowUp", "ArrowRight"):
            self.page.keyboard.press(key)
        expect(self.rows).to_have_text(["/root/", "app/", "app/", "db/", "mode", "greeting"])
        for key in ("ArrowDown", "Enter"):
            self.page.keyboard.press(key)
        self.shows("The value is empty")
        self.assertTrue(self.page.url.endswith("#/keys/app%2F"))

    def test_pages_searches_and_reveals_an_address(self):
        self.member.put_all([f"n/{i:03}" for i in range(250)])
        self.open(self.member, "keys/n/")
        expect(self.rows).to_have_text(["n/", *[f"{i:03}" for i in range(100)], "Later keys"])
        self.rows.last.click()
        expect(self.rows).to_have_text(["n/", "First keys", *[f"{i}" for i in range(100, 200)], "Later keys"])
        self.open(self.member, "keys/n/248")
        expect(self.page.locator("[aria-selected=true]")).to_have_text("248")
        self.page.keyboard.press("/")
        self.page.keyboard.type("N/13")
        expect(self.rows).to_have_text([f"n/13{i}" for i in range(10)])

    def test_opens_and_searches_levels_with_any_bytes(self):
        names = [b"caf\xc3\xa9", b"k=v+&#?", b"\xff\xfe"]
        self.member.put_all([name + b"/x" for name in names])
        for name in names:
            self.open(self.member, f"keys/{quote(name)}/")
            expect(self.page.get_by_role("region", name="Largest prefixes").locator("a")).to_have_count(1)
        expect(self.rows).to_have_text(["café/", "x", "k=v+&#?/", "x", "\\xff\\xfe/", "x"])
        self.page.get_by_role("searchbox").fill("é")
        expect(self.rows).to_have_text(["café/x"])

    def test_a_diff_shows_every_kind_of_change(self):
        def secret(password, kind):
            return kubernetes(b"v1", b"Secret", field(2, field(1, b"k") + field(2, password)) + field(3, kind))

        for key, values, lines in [
            ("long", ["x" * 9000 + "=1", "x" * 9000 + "=2"], ["x=1", "x=2"]),
            ("ends", ["a\n", "a\r\n"], ["a", "a␍"]),
            ("secret", [secret(b"1", b"a"), secret(b"2", b"b")], ["k: hidden, old", "type: a", "k: hidden, new"]),
        ]:
            for value in values:
                self.member.put(key, value)
            self.open(self.member, f"keys/{key}?history")
            expect(self.page.locator("del, ins")).to_contain_text(lines)

    def test_replaces_a_large_value_from_a_file(self):
        self.member.put("large", "\n" * 1_000_000)
        self.open(self.member, "keys/large")
        self.press("Edit")
        expect(self.dialog.get_by_label("Value")).to_be_disabled()
        contents = bytes(range(256)) * 4000
        self.dialog.locator("[type=file]").set_input_files({"name": "f", "mimeType": "", "buffer": contents})
        self.shows("from f", "dialog")
        self.submit("Save")
        self.assertEqual(self.member.value("large"), contents)

    def test_follows_changes_also_in_a_flood(self):
        self.member.put("live", "0")
        self.open(self.member, "keys/live")
        expect(self.value).to_have_text("0")
        self.await_frame("created")
        self.member.put("live", "1")
        expect(self.value).to_have_text("1")
        flood = threading.Thread(target=self.member.put_all, args=([f"flood{i:05}" for i in range(20_000)],))
        flood.start()
        while flood.is_alive():
            self.page.wait_for_timeout(100)
        self.member.call("kv/deleterange", key=b64("live"))
        self.shows("This key does not exist")
        expect(self.rows).to_have_count(101)
        # The page does not take the events one by one.
        self.assertIn(sum(frame.count("mod_revision") for frame in self.frames), range(1, 20_000))

    def test_edits_and_shows_a_conflict(self):
        lease = self.member.call("lease/grant", TTL=600)["ID"]
        self.member.put("config", '{"a": 1}', lease=lease)
        self.open(self.member, "keys/config")
        self.press("Edit")
        self.dialog.get_by_label("Value").fill('{"a": 2')
        self.press("Save")
        self.shows("no longer valid JSON", "dialog")
        self.dialog.get_by_label("Value").fill('{"a": 2}')
        self.member.put("config", '{"a": 3}', lease=lease)
        self.press("Save")
        self.shows("Conflict", "dialog")
        expect(self.dialog.locator("del, ins")).to_have_text(['  "a": 3', '  "a": 2'])
        self.page.keyboard.press("Escape")
        self.dialog.get_by_role("button", name="Overwrite").dispatch_event("click", {"detail": 2})
        self.assertEqual(self.member.value("config"), b'{"a": 3}')
        self.submit("Overwrite")
        self.assertEqual((self.member.value("config"), self.member.row("config")["lease"]), (b'{"a": 2}', lease))
        self.press("New key")
        self.dialog.get_by_label("Key").fill("config")
        self.press("Save")
        self.shows("the key exists", "dialog")
        self.dialog.get_by_label("Key").fill("other/é\\xff")
        self.dialog.get_by_label("Value").fill("ü\n")
        self.submit("Save")
        self.assertEqual(self.member.value("other/é".encode() + b"\xff"), "ü\n".encode())

    def test_restores_a_version_also_of_a_deleted_key(self):
        self.member.put("limit", "gone")
        self.member.call("kv/compaction", revision=self.member.put("limit", "one"))
        self.member.put("limit", "two")
        self.open(self.member, "keys/limit")
        self.press("Delete")
        self.submit("Delete 1 key")
        self.page.get_by_role("link", name="its history").click()
        expect(self.page.locator(".changes .row")).to_have_text(["5deleted", "4v3 · 3 B", "3v2 · 3 B"])
        self.shows("Older changes are compacted")
        expect(self.page.locator("del, ins")).to_have_text(["one", "two"])
        self.press("Restore this version")
        self.member.put("limit", "meanwhile")
        self.press("Restore", self.dialog)
        self.shows("Conflict", "dialog")
        self.submit("Restore")
        self.assertEqual(self.member.value("limit"), b"two")
        expect(self.page.locator(".changes .row").first).to_have_text("7v2 · 3 B")

    def test_deletes_only_what_it_has_counted(self):
        self.member.put_all(["jobs/1", "jobs/old/2", "jobs0", "jobs"])
        self.open(self.member, "keys/jobs/")
        self.press("Delete all…")
        self.shows("2 keys under jobs/", "dialog")
        self.member.put("jobs/3")
        self.press("Delete 2 keys")
        self.shows("Nothing was deleted", "dialog")
        self.assertEqual(self.member.value("jobs/1"), b"")
        self.submit("Delete 3 keys")
        expect(self.rows).to_have_text(["jobs", "jobs0"])

    def test_keeps_bytes_and_long_numbers(self):
        key, value, lease = b"\x00\xff %?#\\/..", b"line\r\n\xef\xbb\xbf", 2**63 - 2
        self.member.call("lease/grant", TTL=600, ID=str(lease))
        self.member.call("lease/grant", TTL=600, ID="-5")
        self.member.put(key, value, lease=str(lease))
        self.member.put("json", '{"id":9007199254740993,"x":1.0}')
        self.open(self.member, "keys/json")
        expect(self.value).to_have_text('{ "id": 9007199254740993, "x": 1.0 }')
        self.open(self.member, "leases")
        expect(self.page.locator(".list a")).to_have_text(["-5", "7ffffffffffffffe"])
        self.page.locator(".list a").last.click()
        self.page.get_by_role("link", name="\\x00\\xff %?#\\\\/..").click()
        self.page.reload()
        self.press("Edit")
        area = self.dialog.get_by_label("Value")
        area.fill(area.input_value() + " 00")
        self.submit("Save")
        self.assertEqual(self.member.value(key), value + b"\0")
        self.page.get_by_role("link", name="7ffffffffffffffe").click()
        self.press("Revoke…")
        self.shows("its 1 key", "dialog")
        self.member.put(key, value)
        self.member.put("unseen", lease=str(lease))
        self.press("Revoke", self.dialog)
        self.shows("Nothing was revoked", "dialog")
        self.submit("Revoke")
        self.assertIsNone(self.member.row("unseen"))

    def test_shows_kubernetes_objects(self):
        self.member.put("d", kubernetes(b"apps/v1", b"Deployment", field(2, field(1, 3))))
        self.member.put("s", kubernetes(b"v1", b"Secret", field(2, field(1, b"password") + field(2, b"hunter2"))))
        self.member.put("u", kubernetes(b"new.k8s.io/v1", b"Thing", field(2, field(7, b"text"))))
        self.open(self.member, "keys/d")
        self.shows("Deployment shop/web · apps/v1")
        self.shows("metadata: name: web namespace: shop spec: replicas: 3")
        self.member.put("c", kubernetes(b"v1", b"PersistentVolumeClaim", field(2, field(3, b"") + field(5, b""))))
        self.open(self.member, "keys/c")
        self.shows('spec: storageClassName: ""')
        self.open(self.member, "keys/u")
        self.shows("field 2: field 7: text")
        self.open(self.member, "keys/s")
        self.shows("password: hidden")
        self.press("Show secret data")
        self.shows("password: hunter2")

    def test_markup_stays_text(self):
        lease = self.member.call("lease/grant", TTL=600)["ID"]
        self.member.put(f"{MARKUP}/{MARKUP}", f'{{"{MARKUP}": 1}}', lease=lease)
        self.member.call("auth/user/add", name=MARKUP, password="x")
        self.member.call("auth/role/add", name=MARKUP)
        key = f"keys/{MARKUP}/{MARKUP}"
        for address in ("cluster", key, f"{key}?history", f"leases/{int(lease):x}", "users"):
            self.open(self.member, address)
            self.shows(MARKUP, ".diff" if "history" in address else "main")
            expect(self.page.locator("#made, main img")).to_have_count(0)
