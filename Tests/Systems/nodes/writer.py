"""A client that keeps writing, notes every pause, and looks for every key that was acknowledged."""

import base64
import ctypes
import http.client
import json
import os
import ssl
import threading
import time
import uuid
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .node import Node
from .waiting import Failure, wait_for

CLONE_NEWNET: int = 0x40000000
INTERVAL: float = 0.1
# A longer time between two acknowledgements is a pause.
PAUSE: float = 1.0


@dataclass(frozen=True)
class Put:
    key: str
    # Of the acknowledgement, in seconds since 1970.
    time: float
    revision: int
    cluster: str


@dataclass(frozen=True)
class Pause:
    start: float
    seconds: float
    errors: tuple[str, ...]

    def __str__(self) -> str:
        start = time.strftime("%T", time.gmtime(self.start))
        return f"a pause of {self.seconds:.1f} s from {start}: {'; '.join(self.errors)}"


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Writer:
    """Puts a new key ten times a second from a node's network, each on a new connection, to the addresses in turn."""

    def __init__(
        self,
        node: Node,
        addresses: Sequence[str],
        tls: tuple[Path, Path, Path] | None = None,
        login: tuple[str, str] | None = None,
        timeout: float = 1,
    ) -> None:
        """`addresses` are IP:PORT, `tls` is the CA, a certificate and its key, and `login` a user and its password."""
        self.addresses, self.login, self.timeout = addresses, login, timeout
        self.network = f"/proc/{node.process().id}/ns/net"
        self.prefix = f"/writer/{uuid.uuid4().hex[:8]}/"
        self.puts: list[Put] = []
        self.pauses: list[Pause] = []
        self.longest_pause: float = 0
        self.errors: dict[str, None] = {}
        self.token: str = ""
        self.calls: int = 0
        self.context: ssl.SSLContext | None = None
        if tls:
            self.context = ssl.create_default_context(cafile=tls[0])
            self.context.check_hostname = False
            self.context.load_cert_chain(tls[1], tls[2])
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)

    def __enter__(self) -> "Writer":
        self.thread.start()
        try:
            self.wait_for_put()
        except BaseException:
            self.stopping.set()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Waits for one more put, so that a pause which has not ended counts, too."""
        try:
            if kind is None:
                self.wait_for_put()
        finally:
            self.stopping.set()
            self.thread.join(30)

    def wait_for_put(self, seconds: float = 300) -> Put:
        """A put that is sent after this call."""
        count = len(self.puts) + 1

        def newer() -> Put:
            if len(self.puts) <= count:
                raise Failure("; ".join(list(self.errors)))
            return self.puts[-1]

        return wait_for("an acknowledged put", newer, seconds)

    def enter_network(self) -> None:
        """Moves the calling thread alone."""
        with open(self.network) as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise Failure(f"cannot enter {self.network}: {os.strerror(ctypes.get_errno())}")

    def post(self, address: str, path: str, body: object, timeout: float) -> Any:
        connection = (
            http.client.HTTPSConnection(address, timeout=timeout, context=self.context)
            if self.context
            else http.client.HTTPConnection(address, timeout=timeout)
        )
        try:
            connection.request("POST", path, json.dumps(body), {"Authorization": self.token} if self.token else {})
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{address}: {error}") from error
        finally:
            connection.close()
        if response.status == 401:
            self.token = ""
        if response.status != 200:
            raise Failure(f"{address}: {text.strip()[:100]}")
        return json.loads(text)

    def call(self, path: str, body: object, timeout: float) -> Any:
        self.calls += 1
        address = self.addresses[self.calls % len(self.addresses)]
        if self.login and not self.token:
            user = {"name": self.login[0], "password": self.login[1]}
            self.token = self.post(address, "/v3/auth/authenticate", user, timeout)["token"]
        return self.post(address, path, body, timeout)

    def write(self) -> None:
        self.enter_network()
        last = time.monotonic()
        while not self.stopping.wait(INTERVAL):
            key = f"{self.prefix}{self.calls}"
            try:
                header = self.call("/v3/kv/put", {"key": encode(key), "value": encode(key)}, self.timeout)["header"]
            except Failure as failure:
                self.errors[str(failure)] = None
                continue
            seconds, last = time.monotonic() - last, time.monotonic()
            if self.puts:
                self.longest_pause = max(self.longest_pause, seconds)
                if seconds > PAUSE:
                    self.pauses.append(Pause(self.puts[-1].time, seconds, tuple(self.errors)[:3]))
                    print(f"writer: {self.pauses[-1]}", flush=True)
            self.errors = {}
            self.puts.append(Put(key, time.time(), int(header["revision"]), header["cluster_id"]))

    def missing(self) -> list[Put]:
        """The acknowledged puts whose key or value a linearizable read does not find."""
        puts = list(self.puts)
        keys = {"key": encode(self.prefix), "range_end": encode(self.prefix + "~")}

        def read() -> Any:
            self.enter_network()
            return self.call("/v3/kv/range", keys, 20)

        with ThreadPoolExecutor(1) as thread:
            answer = wait_for("the writer's keys", lambda: thread.submit(read).result())
        found = {pair["key"] for pair in answer.get("kvs", []) if pair.get("value") == pair["key"]}
        return [put for put in puts if encode(put.key) not in found]

    def check(self, what: str, pause: float, may_lose: Sequence[Put] = ()) -> None:
        """Fails if writes have paused for longer than `pause` seconds, or a key beyond `may_lose` is gone."""
        missing, allowed = self.missing(), set(may_lose)
        if lost := [put for put in missing if put not in allowed]:
            raise Failure(f"failed: {what}: {len(lost)} acknowledged keys are lost, from {lost[0]} to {lost[-1]}")
        figures = f"{len(self.puts)} keys, {len(missing)} gone, the longest pause {self.longest_pause:.1f} s"
        if not self.puts or self.longest_pause > pause:
            raise Failure(f"failed: {what}: {figures}, of {pause} s allowed")
        print(f"ok: {what}: {figures}", flush=True)
