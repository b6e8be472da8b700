"""PostgreSQL under Patroni, with the store that the arguments name: the primary is killed, the replica takes over, and
the old primary joins again. Exits with 0 if all of it happens, with 77 if PostgreSQL is missing.

With --members the same happens once more while the leader of the store's members is killed, too."""

import argparse
import base64
import glob
import json
import os
import pwd
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

import psycopg2
import yaml
from patience import PATIENCE, wait_for

GUIDE = os.path.join(os.path.dirname(__file__), "../../../docs/using/patroni.md")
# A dead primary's key lasts for `ttl`: the shortest that Patroni takes, with the longest `retry_timeout` that fits.
TIMES = {"ttl": 20, "loop_wait": 1, "retry_timeout": 9}

start = time.monotonic()


def say(text):
    print(f"{time.monotonic() - start:5.1f} s: {text}", flush=True)


class Failed(Exception):
    pass


def wait(what, condition):
    """Returns the first true result of `condition`, for which a refused connection is a no."""
    def attempt():
        try:
            return condition()
        except psycopg2.Error as error:
            raise OSError(error) from error

    try:
        return wait_for(attempt)
    except TimeoutError as error:
        raise Failed(f"waited in vain for {what}: {error.__cause__ or 'no'}") from error


def free_port():
    # Above those of the tests in Swift, below those that the system gives to outgoing connections.
    while True:
        port = random.randrange(23_000, 32_000)
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) != 0:
                return port


class Store:
    """The members' API, as JSON."""

    def __init__(self, endpoints):
        self.endpoints = endpoints
        self.token = None

    def ask(self, path, body=None, endpoint=None):
        headers = {"Authorization": self.token} if self.token else {}
        request = urllib.request.Request(
            f"http://{endpoint or self.endpoints[0]}/v3/{path}", json.dumps(body or {}).encode(), headers)
        with urllib.request.urlopen(request, timeout=PATIENCE) as response:
            return json.load(response)

    def log_in(self, name, password):
        self.token = None
        self.token = self.ask("auth/authenticate", {"name": name, "password": password})["token"]

    def protect(self, name, password, prefix):
        """Switches authentication on, with a user who may use the keys below `prefix` alone."""
        first, behind = prefix.encode(), prefix[:-1].encode() + bytes([ord(prefix[-1]) + 1])
        keys = {"key": base64.b64encode(first).decode(), "range_end": base64.b64encode(behind).decode()}
        self.ask("auth/user/add", {"name": "root", "password": "secret"})
        self.ask("auth/user/grant", {"user": "root", "role": "root"})
        self.ask("auth/role/add", {"name": name})
        self.ask("auth/role/grant", {"name": name, "perm": {"permType": "READWRITE", **keys}})
        self.ask("auth/user/add", {"name": name, "password": password})
        self.ask("auth/user/grant", {"user": name, "role": name})
        self.ask("auth/enable")
        self.log_in(name, password)
        self.ask("kv/range", keys)
        try:
            self.ask("kv/range", {"key": base64.b64encode(b"other").decode()})
            raise Failed(f"{name} may read keys outside {prefix}")
        except urllib.error.HTTPError as error:
            if "permission denied" not in error.read().decode():
                raise
        self.log_in("root", "secret")

    def leader(self):
        """The place of the endpoint whose member leads."""
        for i, endpoint in enumerate(self.endpoints):
            status = self.ask("maintenance/status", endpoint=endpoint)
            if status["leader"] == status["header"]["member_id"]:
                return i
        return None


class Node:
    """A Patroni and its PostgreSQL."""

    def __init__(self, name, directory, user, programs, example, endpoints):
        self.name, self.directory, self.user = name, directory, user
        self.port, self.rest_port = free_port(), free_port()
        self.data = f"{directory}/{name}"
        self.process = None
        # That of the guide, but for places and times.
        settings = json.loads(json.dumps(example))
        settings["name"] = name
        settings["etcd3"]["hosts"] = endpoints
        settings["restapi"].update(listen=f"127.0.0.1:{self.rest_port}", connect_address=f"127.0.0.1:{self.rest_port}")
        settings["bootstrap"]["dcs"].update(TIMES)
        settings["postgresql"].update(
            listen=f"127.0.0.1:{self.port}", connect_address=f"127.0.0.1:{self.port}", data_dir=self.data,
            bin_dir=programs)
        settings["postgresql"]["parameters"]["unix_socket_directories"] = directory
        self.login = settings["postgresql"]["authentication"]["superuser"]
        with open(f"{self.data}.yml", "w") as file:
            yaml.safe_dump(settings, file)

    def start(self):
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("PG", "PATRONI_"))}
        with open(f"{self.data}.log", "a") as log:
            self.process = subprocess.Popen(
                self.user + [sys.executable, "-m", "patroni", f"{self.data}.yml"], stdin=subprocess.DEVNULL, stdout=log,
                stderr=log, cwd=self.directory, env={**environment, "HOME": self.directory})

    def kill(self):
        with open(f"{self.data}/postmaster.pid") as file:
            postmaster = int(file.readline())
        self.process.kill()
        os.kill(postmaster, signal.SIGKILL)
        self.process.wait()

    def run(self, statement):
        connection = psycopg2.connect(
            host="127.0.0.1", port=self.port, dbname="postgres", user=self.login["username"],
            password=self.login["password"], connect_timeout=PATIENCE)
        try:
            connection.autocommit = True
            with connection.cursor() as cursor:
                cursor.execute(statement)
                return cursor.fetchall() if cursor.description else True
        finally:
            connection.close()

    def is_primary(self):
        return self.run("SELECT NOT pg_is_in_recovery()")[0][0]

    def rows(self):
        return [row[0] for row in self.run("SELECT text FROM rows ORDER BY text")]

    def members(self):
        """What Patroni has in the store, as this node sees it: the state of each member by its role."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.rest_port}/cluster", timeout=PATIENCE) as response:
            return {member["role"]: (member["name"], member["state"]) for member in json.load(response)["members"]}

    def wait_for_replica(self, replica):
        """Waits until `replica` follows this node, and Patroni says so."""
        wait(f"{replica.name} as a replica of {self.name}", lambda: (
            self.run("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'")[0][0] == 1
            and self.members() == {"leader": (self.name, "running"), "replica": (replica.name, "streaming")}))


def fail_over(primary, replica, beside=lambda: None):
    """Kills the primary, and `beside` it something else; returns when it follows the other one."""
    before = replica.rows()
    primary.kill()
    beside()
    killed = time.monotonic()
    say(f"{primary.name}, the primary, is killed")
    wait(f"the promotion of {replica.name}", replica.is_primary)
    row = f"{len(before)}: written to {replica.name}"
    wait("a row in the new primary", lambda: replica.run(f"INSERT INTO rows VALUES ('{row}')"))
    say(f"{replica.name} takes rows {time.monotonic() - killed:.1f} s later")
    if replica.rows() != before + [row]:
        raise Failed(f"{replica.name} has {replica.rows()} instead of {before + [row]}")
    primary.start()
    replica.wait_for_replica(primary)
    wait(f"the new row in {primary.name}", lambda: primary.rows() == before + [row])
    say(f"{primary.name} is a replica and has all rows")


def leave_nothing(directory):
    """Makes a process that ends what runs in the directory, and removes it, when this process ends in whatever way.
    Returns what to call to have it done."""
    reader, writer = os.pipe()
    if keeper := os.fork():
        os.close(reader)
        return lambda: (os.close(writer), os.waitpid(keeper, 0))
    os.close(writer)
    os.setsid()
    os.read(reader, 1)
    while os.path.exists(directory):
        for path in glob.glob("/proc/[0-9]*/cmdline"):
            try:
                with open(path, "rb") as file:
                    if directory.encode() in file.read():
                        os.kill(int(path.split("/")[2]), signal.SIGKILL)
            except OSError:
                pass  # It has ended meanwhile.
        shutil.rmtree(directory, ignore_errors=True)
    os._exit(0)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("endpoints", nargs="+", metavar="HOST:PORT")
    parser.add_argument("--members", help="the process IDs of the store's members, with commas, as the endpoints")
    options = parser.parse_args()
    programs = sorted(glob.glob("/usr/lib/postgresql/*/bin/initdb"), key=lambda path: int(path.split("/")[4]))
    if not programs:
        sys.exit(77)

    directory = tempfile.mkdtemp(prefix="martlet-patroni-")
    clean = leave_nothing(directory)
    user = []
    if os.getuid() == 0:
        # PostgreSQL refuses to run as root; the user has to be able to read the packages, wherever they are.
        account = pwd.getpwnam("postgres")
        os.chown(directory, account.pw_uid, account.pw_gid)
        user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", "--inh-caps=+dac_read_search",
                "--ambient-caps=+dac_read_search"]
    with open(GUIDE) as file:
        example = yaml.safe_load(re.search("```yaml\n(.*?)```", file.read(), re.DOTALL)[1])
    one, two = [Node(name, directory, user, os.path.dirname(programs[-1]), example, options.endpoints)
                for name in ("one", "two")]
    try:
        store = Store(options.endpoints)
        store.protect(example["etcd3"]["username"], example["etcd3"]["password"], example["namespace"])
        say("the store asks for passwords")
        one.start()
        wait("the first primary", one.is_primary)
        one.run("CREATE TABLE rows (text text)")
        one.run("INSERT INTO rows VALUES ('0: written to one')")
        two.start()
        one.wait_for_replica(two)
        wait("the first row in two", two.rows)
        say("two is a replica of one")
        fail_over(one, two)
        if options.members:
            def kill_leader():
                leader = wait("the store's leader", lambda: [store.leader()])[0]
                os.kill(int(options.members.split(",")[leader]), signal.SIGKILL)
                say(f"{options.endpoints[leader]}, the store's leader, is killed")
            fail_over(two, one, kill_leader)
    except (Failed, OSError, psycopg2.Error) as error:
        for node in (one, two):
            if os.path.exists(f"{node.data}.log"):
                with open(f"{node.data}.log") as file:
                    print(f"--- {node.name}:", *file.read().splitlines()[-30:], sep="\n", file=sys.stderr)
        sys.exit(f"failed: {error}")
    finally:
        clean()


main()
