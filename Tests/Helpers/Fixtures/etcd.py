"""Runs released etcd servers and sends requests to their JSON gateway."""

import base64
import http.client
import json
import random
import socket
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "Python"))

from launcher import MemberProcess
from patience import PATIENCE, wait_for


class Failure(Exception):
    """A server does not start, or a request or command fails."""


class Release:
    """The programs of one version."""

    def __init__(self, version, folder):
        self.version = version
        self.etcd, self.etcdctl = folder / "etcd", folder / "etcdctl"
        # Until 3.4 etcdctl restores snapshots.
        self.etcdutl = folder / "etcdutl" if (folder / "etcdutl").exists() else self.etcdctl


class Server(MemberProcess):
    """A member that listens on free ports of 127.0.0.1."""

    lock = threading.Lock()
    ports = set()
    # All that were started; None after `kill_all`.
    processes = []

    def __init__(self, release, directory, name="m1"):
        client, peer = (f"http://127.0.0.1:{self.free_port()}" for _ in range(2))
        super().__init__(release.etcd, name, directory, client, peer)
        self.release = release
        self.connection = http.client.HTTPConnection(self.client.removeprefix("http://"), timeout=PATIENCE)
        self.token = None
        self.log = tempfile.TemporaryFile("w+")

    @classmethod
    def free_port(cls):
        """A port below the range from which the kernel takes ports for outgoing connections."""
        with cls.lock:
            while True:
                port = random.randrange(23000, 32000)
                with socket.socket() as probe:
                    if port not in cls.ports and probe.connect_ex(("127.0.0.1", port)) != 0:
                        cls.ports.add(port)
                        return port

    @classmethod
    def kill_all(cls):
        """Ends all processes. No server can start afterwards."""
        with cls.lock:
            processes, cls.processes = cls.processes, None
        for process in processes:
            process.kill()
            process.wait()

    @classmethod
    def kill_below(cls, folder: Path) -> None:
        """Ends the processes that have their data in a folder."""
        with cls.lock:
            processes = list(cls.processes or [])
        for process in processes:
            if any(str(word).startswith(f"--data-dir={folder}/") for word in process.args):
                process.kill()
                process.wait()

    def start(self, *options, cluster=None, state="new"):
        """Starts the process. `cluster` lists the initial members; without it the server is the only one."""
        flags = ["--logger=zap", f"--initial-cluster-state={state}", *options]
        with Server.lock:
            if Server.processes is None:
                raise Failure("interrupted")
            self.launch(flags, {member.name: member.peer for member in cluster or [self]}, self.log)
            Server.processes.append(self.process)
        return self

    def wait(self):
        """Returns when the cluster has a leader and its final version."""
        minor = self.release.version.rpartition(".")[0]

        def is_ready():
            if self.process.poll() is not None:
                self.log.seek(0)
                raise Failure(f"etcd {self.release.version} has ended: {self.log.readlines()[-1:]}")
            try:
                version = self.request("GET", "/version")["etcdcluster"]
                return version.startswith(minor) and self.request("GET", "/health")
            except (OSError, http.client.HTTPException, Failure):
                self.connection.close()
                return False

        wait_for(is_ready)
        return self

    def stop(self):
        self.connection.close()
        super().stop()

    def request(self, method, path, body=None):
        self.connection.request(method, path, body, {"Authorization": self.token} if self.token else {})
        response = self.connection.getresponse()
        answer = response.read().decode()
        if response.status != 200:
            raise Failure(f"{path}: {answer.strip()}")
        return json.loads(answer)

    def call(self, path, **message):
        """Sends a request to the gateway: bytes in Base64, as in the response, which is returned as it is."""
        body = json.dumps(message, default=lambda data: base64.b64encode(data).decode())
        return self.request("POST", "/v3/" + path, body)

    def put(self, key, value=b"", **options):
        self.call("kv/put", key=key, value=value, **options)

    def put_all(self, keys, values, count):
        """Puts `count` keys. Both patterns contain a place for the number."""
        for number in range(count):
            self.put(keys % number, values % number)

    def login(self, name, password):
        self.token = None
        self.token = self.call("auth/authenticate", name=name, password=password)["token"]

    def ctl(self, *arguments):
        user = ["--user=root:rootpw"] if self.token else []
        limits = f"--dial-timeout={PATIENCE}s", f"--command-timeout={PATIENCE}s"
        return run(self.release.etcdctl, f"--endpoints={self.client}", *limits, *user, *arguments)


def run(*command):
    """Returns the output of a command."""
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise Failure(f"{command[0]}: {result.stderr.splitlines()[-1:]}")
    return result.stdout
