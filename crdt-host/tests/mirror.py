"""Tests `crdt-host mirror` against a PostgreSQL of its own: `python3 crdt-host/tests/mirror.py PATH/crdt-host`."""

import argparse
import getpass
import http.client
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import quote

import launcher
from launcher import reserve_port

PASSWORD = "s3cret 'of' the mirror"
GUIDE = Path(__file__).parents[2] / "docs/running/postgresql.md"
processes: list[subprocess.Popen] = []


def until(what: str, holds: Callable[[], object]) -> None:
    launcher.until(what, holds, 120 + options.documents / 100)


class Process:
    """A program that can be killed and started again."""

    def __init__(self, command: list, **settings: object) -> None:
        self.command, self.settings = command, settings
        self.log = folder / f"{len(processes)}.log"
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, **self.settings)
        processes.append(self.process)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def restart(self) -> None:
        self.kill()
        self.start()

    def wait_for_log(self, text: str) -> None:
        until(f"{text!r} in {self.log.name}", lambda: text in self.log.read_text())


class Database(Process):
    """Accepts the mirror only with TLS and a password."""

    def __init__(self) -> None:
        programs = max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))
        self.psql, self.port, self.home = programs / "psql", reserve_port(), folder / "postgres"
        self.home.mkdir()
        key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        for arguments in [
            "-subj /CN=ca -keyout ca.key -out ca.pem",
            "-subj /CN=other -keyout other.key -out other.pem",
            "-subj /CN=db -keyout server.key -out server.crt -CA ca.pem -CAkey ca.key"
            " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
        ]:
            subprocess.run(f"{key} {arguments}".split(), cwd=self.home, check=True, capture_output=True)
        # PostgreSQL refuses to run as root.
        user = {"user": "postgres"} if os.geteuid() == 0 else {}
        folder.chmod(0o755)
        for path in [self.home, *self.home.iterdir()]:
            shutil.chown(path, user.get("user", getpass.getuser()))
        initdb = [programs / "initdb", "-D", "data", "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync"]
        subprocess.run(initdb, cwd=self.home, check=True, capture_output=True, **user)
        (self.home / "data/pg_hba.conf").write_text("local all all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n")
        settings = ["listen_addresses=127.0.0.1", "ssl=on", "track_commit_timestamp=on"]
        settings += [f"ssl_cert_file={self.home}/server.crt", f"ssl_key_file={self.home}/server.key"]
        command = [programs / "postgres", "-D", "data", "-p", str(self.port), "-k", self.home]
        super().__init__(command + [f"--{setting}" for setting in settings], cwd=self.home, **user)
        password = PASSWORD.replace("'", "''")
        self.sql(f"CREATE USER mirror PASSWORD '{password}'; GRANT CREATE ON SCHEMA public TO mirror")

    def start(self) -> None:
        super().start()
        until("the database", lambda: self.run("SELECT").returncode == 0)

    def kill(self) -> None:
        """Ends all its processes without a checkpoint, so that the next start is a recovery."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def run(self, statement: str) -> subprocess.CompletedProcess:
        command = [self.psql, "-XAtq", "-h", self.home, "-p", str(self.port), "-U", "postgres", "-c", statement]
        return subprocess.run(command, capture_output=True, encoding="utf-8", env={"PGCLIENTENCODING": "UTF8"})

    def sql(self, statement: str) -> str:
        result = self.run(statement)
        assert result.returncode == 0, result.stderr
        return result.stdout.strip()

    def rows(self, table: str, column: str = "value") -> dict | None:
        result = self.run(f"SELECT coalesce(json_object_agg(name, {column}), '{{}}') FROM {table}")
        return json.loads(result.stdout) if result.returncode == 0 else None

    def wait_for(self, table: str, expected: dict, column: str = "value") -> None:
        until(f"{table} to have {str(expected)[:500]}", lambda: self.rows(table, column) == expected)


class Host(Process):
    def __init__(self, name: str, *more: str) -> None:
        self.port = reserve_port()
        self.links = f"127.0.0.1:{self.port}"
        command = [options.program, "--data", folder / name, "--name", name, "--certs", folder / "certs"]
        command += ["--http", f"127.0.0.1:{self.port}", "--listen", self.links, "--tokens", folder / "tokens"]
        super().__init__([*command, "--max-documents", "10000000", "--max-rate", "1000000", *more])
        until(f"{name} to be ready", lambda: self.ask(self.connect(), "GET", "/ready")[0] == 200)

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)

    def ask(self, connection: http.client.HTTPConnection, method: str, path: str, value: object = None) -> tuple:
        """Returns the status and the body. The status is 0 while the host is down."""
        headers = {"Authorization": f"Bearer {writer_token}", "Content-Type": "application/json"}
        try:
            connection.request(method, path, None if value is None else json.dumps(value).encode(), headers)
            answer = connection.getresponse()
            return answer.status, answer.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            return 0, b""

    def write(self, changes: Iterable[tuple[str, object]], query: str = "") -> None:
        """Writes values, and deletes for None. Repeats each request until it succeeds."""
        connection = self.connect()
        for name, value in changes:
            request = ("DELETE" if value is None else "PUT", f"/documents/{quote(name)}{query}", value)
            until(f"the write to {name}", lambda request=request: self.ask(connection, *request)[0] in (200, 404))

    def documents(self, prefix: str) -> dict:
        """Reads each document without the feed."""
        connection = self.connect()
        names = json.loads(self.ask(connection, "GET", f"/documents?prefix={prefix}")[1])
        return {name: json.loads(self.ask(connection, "GET", f"/documents/{quote(name)}")[1]) for name in names}


def mirror(host: Host, table: str, prefix: str, server: str = "127.0.0.1", authority: str = "ca.pem") -> Process:
    command = [options.program, "mirror", "--url", f"http://127.0.0.1:{host.port}", "--table", table]
    command += ["--database", f"postgresql://mirror@{server}:{database.port}/postgres?sslmode=verify-full"]
    command += ["--database-ca", database.home / authority, "--prefix", prefix]
    return Process(command, env={"HOME": folder, "PGPASSWORD": PASSWORD, "CRDT_HOST_TOKEN": reader_token})


def fails(process: Process, text: str) -> None:
    assert process.process.wait(60) == 1 and text in process.log.read_text(), process.log.read_text()


def check_settings(host: Host) -> None:
    fails(mirror(host, "t", "", authority="other.pem"), "invalid peer certificate")
    fails(mirror(host, "t", "", server="localhost"), "not valid for name")
    database.sql("CREATE TABLE taken (id int); GRANT ALL ON taken TO mirror")
    fails(mirror(host, "taken", ""), "choose another --table")


def check_report(host: Host) -> None:
    def order(state: str, *items: tuple) -> dict:
        return {"state": state, "items": [dict(zip(["product", "count", "cents"], it, strict=True)) for it in items]}

    orders = {
        "eu/orders/1": order("paid", ("tea", 2, 450), ("jam", 1, 300)),
        "eu/orders/2": order("paid", ("tea", 1, 450)),
        "eu/orders/3": order("open", ("tea", 9, 450)),
        "us/orders/1": order("paid", ("tea", 3, 500)),
    }
    host.write([*orders.items(), ("asia/orders/1", order("paid", ("tea", 1, 1)))])
    mirrors = [mirror(host, "documents", prefix) for prefix in ["eu/", "us/"]]
    database.wait_for("documents", orders)
    report = re.search(r"```sql\n(.*?)```", GUIDE.read_text(), re.S)[1]
    assert database.sql(report).split() == ["eu|jam|300", "eu|tea|1350", "us|tea|1500"]
    fails(mirror(host, "documents", "eu/orders/"), "overlaps")
    database.sql("TRUNCATE documents")
    host.write([("eu/orders/3", None), ("us/orders/1", 1)])
    del orders["eu/orders/3"]
    database.wait_for("documents", {**orders, "us/orders/1": 1})
    for process in mirrors:
        process.process.terminate()
        assert process.process.wait(60) == 0


def check_texts(host: Host) -> None:
    name, table = 'Odd"; DROP TABLE taken; --', '"Odd""; DROP TABLE taken; --"'
    deep: object = 1
    for _ in range(60):
        deep = [deep]
    plain = {
        "x%_/'); DROP TABLE taken; -- \\ $1 🌱": {"'": '"\\u0000', "": [None, {}]},
        "x%_/numbers": [2**63 - 1, -(2**63), 0.1, 5e-324, 2.0**1023],
        "x%_/deep": deep,
        "x%_/raw": [{"$serde_json::private::RawValue": "no JSON"}, {"$serde_json::private::RawValue": "1"}],
        "x%_/raw2": {"$serde_json::private::RawValue": "\\u0000"},
    }
    host.write([*plain.items(), ("xyz/other", 1), ("x%_/nul", {"a\0": "b\0", "a\ufffd": 1})])
    process = mirror(host, name, "x%_/")
    until("the rows", lambda: len(database.rows(table) or {}) == len(plain) + 1)
    rows = database.rows(table)
    # PostgreSQL prints a large double as an integer.
    rows["x%_/numbers"][-1] = float(rows["x%_/numbers"][-1])
    assert rows == {**plain, "x%_/nul": {"a\ufffd\ufffd": "b\ufffd", "a\ufffd": 1}}, rows
    marked = f"{table} WHERE problem IS NOT NULL"
    assert list(database.rows(marked)) == ["x%_/nul"]

    process.kill()
    database.sql(f"ALTER TABLE {table} ADD price int GENERATED ALWAYS AS ((value ->> 'price')::int) STORED")
    database.sql(f"ALTER TABLE {table} ADD CHECK (name <> 'x%_/never')")
    host.write([("x%_/nul", {"price": "free"}), ("x%_/never", 1), ("x%_/good", {"price": 3})])
    process.start()
    database.wait_for(f"{table} WHERE price = 3", {"x%_/good": {"price": 3}})
    assert database.rows(marked) == {"x%_/nul": None}
    process.wait_for_log("also refuses")
    host.write([("x%_/nul", {"price": 4})])
    database.wait_for(marked, {})
    process.kill()


def check_kills(host: Host) -> None:
    mirrors = [mirror(host, "kills", "k/") for _ in range(2)]
    until("a standby", lambda: any("standby" in process.log.read_text() for process in mirrors))

    def changes(writer: int) -> Iterable[tuple[str, object]]:
        chance = random.Random(writer)
        for number in range(writer, options.documents, 8):
            yield f"k/{number}", {"n": number}
            if chance.random() < 0.3:
                yield f"k/{chance.randrange(writer, number + 1, 8)}", chance.choice([None, {"again": number}])

    def has_rows(count: int) -> bool:
        return int(database.run("SELECT count(*) FROM kills").stdout or 0) >= count

    victims = [*mirrors, host, database] * 2
    with ThreadPoolExecutor(8) as pool:
        # A kill of the host loses gathered changes. The table must not keep them.
        writers = [pool.submit(host.write, changes(n), "?commit=gathered" * (n % 2)) for n in range(8)]
        for place, victim in enumerate(victims):
            count = options.documents * place // (len(victims) + 2)
            until("progress", lambda count=count: has_rows(count) or all(writer.done() for writer in writers))
            victim.restart()
        for writer in writers:
            writer.result()
    host.write([("k/last", 1)])
    documents = host.documents("k/")
    assert len(documents) > options.documents / 3
    database.wait_for("kills", documents)
    for process in mirrors:
        assert "reading all documents again" not in process.log.read_text()
        process.kill()
    print(f"after {len(victims)} kills, the table equals {len(documents)} documents")


def check_other_hosts() -> None:
    first = Host("paris")
    second = Host("oslo", "--peer", first.links)
    old = {f"h/{number}": number for number in range(10)}
    first.write(old.items(), "?copies=1")
    process = mirror(first, "hosts", "h/")
    database.wait_for("hosts", old)

    def switch(host: Host) -> Process:
        process.kill()
        return mirror(host, "hosts", "h/")

    process = switch(Host("empty"))
    process.wait_for_log("keeping their rows")
    assert database.rows("hosts") == old

    # The second host misses two changes. The mirror misses a deletion that both hosts have.
    process = switch(first)
    second.kill()
    first.write([("h/1", "new"), ("h/new", 1)])
    database.wait_for("hosts WHERE problem IS NULL", {**old, "h/1": "new", "h/new": 1})
    process.kill()
    first.kill()
    second.start()
    second.write([("h/0", None)])
    del old["h/0"]
    process = switch(second)
    process.wait_for_log("keeping their rows")
    assert database.rows("hosts") == {**old, "h/new": 1}
    first.start()
    database.wait_for("hosts WHERE problem IS NULL", {**old, "h/1": "new", "h/new": 1})

    # A host without tombstones that has most of the table, as after a restore.
    restored = Host("restored")
    restored.write(old.items())
    process = switch(restored)
    database.wait_for("hosts", old)
    for running in [process, first, second, restored]:
        running.kill()


def check_moves() -> None:
    file = folder / "placement"
    urls = "host lima https://lima.example.org\nhost quito https://quito.example.org\n"
    file.write_text(urls + "m/ = lima")
    lima = Host("lima", "--placement", file)
    quito = Host("quito", "--placement", file, "--peer", lima.links)

    def place(rules: str) -> None:
        file.write_text(urls + rules)
        for host in [lima, quito]:
            host.process.send_signal(signal.SIGHUP)

    lima.write([("m/1", 1), ("m/vip/1", 2)])
    process, marked = mirror(lima, "moves", "m/"), "moves WHERE problem IS NOT NULL"
    process.wait_for_log("and no others")
    place("m/ = lima\nm/vip/ = quito")
    database.wait_for(marked, {"m/vip/1": 2})
    quito.write([("m/vip/1", None)])
    place("m/ = lima")
    database.wait_for("moves", {"m/1": 1})
    assert database.rows(marked) == {}
    place("m/ = quito")
    database.wait_for(marked, {"m/1": 1})
    for running in [process, lima, quito]:
        running.kill()


def measure_delay(host: Host) -> None:
    """Measures from the planned time of each request to the commit of its row."""
    process = mirror(host, "delay", "d/")
    process.wait_for_log("follows the host")
    count, begin = options.rate * options.seconds, time.time() + 0.5

    def changes(writer: int) -> Iterable[tuple[str, object]]:
        for number in range(writer, count, 32):
            due = begin + number / options.rate
            time.sleep(max(0, due - time.time()))
            yield f"d/{number}", {"at": due}

    with ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda writer: host.write(changes(writer), f"?commit={options.commit}"), range(32)))
    rate = count / (time.time() - begin)
    until("all rows", lambda: database.sql("SELECT count(*) FROM delay") == str(count))
    delay = "extract(epoch FROM pg_xact_commit_timestamp(xmin)) - (value ->> 'at')::numeric"
    shares = database.sql(f"SELECT percentile_disc(ARRAY[0.5, 0.99, 1]) WITHIN GROUP (ORDER BY {delay}) FROM delay")
    median, most, longest = (float(share) for share in shares.strip("{}").split(","))
    print(f"{rate:.0f} writes/s: visible after {median:.3f} s (median), {most:.3f} s (99 %), {longest:.3f} s (all)")


def token(*words: str) -> str:
    command = [options.program, "token", "--tokens", folder / "tokens", *words]
    return subprocess.check_output(command, text=True).strip()


@contextmanager
def running() -> Iterator[None]:
    """Makes the certificates and tokens of the hosts, and ends all processes afterwards."""
    global writer_token, reader_token
    try:
        names = ["main", "paris", "oslo", "empty", "restored", "lima", "quito"]
        subprocess.run([options.program, "certs", "--dir", folder / "certs", *names], check=True, capture_output=True)
        writer_token, reader_token = token("writer", "*=write"), token("mirror", "*=read")
        yield
    except BaseException:
        for log in sorted(folder.glob("*.log"), key=lambda log: int(log.stem)):
            print(f"--- {log.name}", *log.read_text().splitlines()[-8:], sep="\n", file=sys.stderr)
        raise
    finally:
        for started in processes:
            with suppress(ProcessLookupError):
                started.send_signal(signal.SIGQUIT if Path(started.args[0]).name == "postgres" else signal.SIGKILL)
            started.wait()
        temporary.cleanup()


def run(checks: Callable[[Database, Host], None]) -> None:
    """Runs checks with a database and a host."""
    global database
    parser.parse_args()
    with running():
        database = Database()
        checks(database, Host("main"))
        assert not any("s3cret" in log.read_text() for log in folder.glob("*.log"))


def check_all(_: Database, main: Host) -> None:
    check_settings(main)
    check_report(main)
    check_texts(main)
    check_other_hosts()
    check_moves()
    check_kills(main)


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program", type=lambda path: Path(path).resolve())
parser.add_argument("--documents", type=int, default=600, help="the number of documents for the test with kills")
parser.add_argument("--rate", type=int, default=0, help="only measure the delay, at this many writes per second")
parser.add_argument("--seconds", type=int, default=30, help="the duration of that measurement")
parser.add_argument("--commit", choices=["now", "gathered"], default="now", help="the commit of its writes")
# A test that imports this file can add arguments, so unknown ones are refused later.
options, _ = parser.parse_known_args()
signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
temporary = tempfile.TemporaryDirectory()
folder = Path(temporary.name)
if __name__ == "__main__":
    run((lambda _, main: measure_delay(main)) if options.rate else check_all)
