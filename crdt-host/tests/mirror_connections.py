"""Tests the mirror with poolers, time limits, and the settings and certificates that `psql` takes.

Run `python3 -B crdt-host/tests/mirror_connections.py PATH/crdt-host`. Each connection names a server of this test.
"""

import itertools
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import quote

import mirror as base
from launcher import reserve_port
from mirror import PASSWORD, Database, Host, Process, fails, folder, until

COLUMNS = '(name text COLLATE "C" PRIMARY KEY, value jsonb, problem text, pass bigint NOT NULL)'
DOCUMENTS = {f"d/{number}": number for number in range(40)}
REQUEST_OPTIONS = subprocess.check_output(["openssl", "req", "-help"], stderr=subprocess.STDOUT)
numbers = itertools.count()
database: Database
host: Host


def saved(text: str, mode: int = 0o600, name: str = "") -> Path:
    path = folder / (name or f"file{next(numbers)}")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)
    return path


def environment(variables: dict) -> dict:
    usual = {"HOME": folder, "PGSYSCONFDIR": folder, "PGPASSWORD": PASSWORD, "CRDT_HOST_TOKEN": base.reader_token}
    return {name: str(value) for name, value in {**usual, **variables}.items() if value is not None}


def mirror(text: str | None, table: str, *more: object, prefix: str = "d/", **variables: object) -> Process:
    command = [base.options.program, "mirror", "--url", f"http://127.0.0.1:{host.port}", "--table", table]
    command += ["--prefix", prefix, *more, *([] if text is None else ["--database", text])]
    return Process(command, env=environment(variables))


def psql(text: str, statement: str, **variables: object) -> str | None:
    command = [database.psql, "-XAtqw", "-d", text, "-c", statement]
    result = subprocess.run(command, capture_output=True, text=True, env=environment(variables))
    return result.stdout.strip() if result.returncode == 0 else None


def pairs(more: str = "", server: object = "127.0.0.1") -> str:
    return f"host={server} port={database.port} user=mirror dbname=postgres {more}"


def session(text: str, *more: object, **variables: object) -> str | None:
    """Returns the facts of the session in which a new mirror writes, or None if it ends with an error."""
    prefix = f"session{next(numbers)}/"
    process = mirror(text, "sessions", *more, prefix=prefix, **variables)
    until("a page or the end", lambda: process.process.poll() is not None or "follows" in process.log.read_text())
    code = process.process.poll()
    process.kill()
    assert code in (None, 1), process.log.read_text()
    return None if code else database.sql(f"SELECT facts FROM sessions_position WHERE prefix = '{prefix}'")


def as_psql(text: str, is_accepted: bool = True, **variables: object) -> None:
    expected, found = psql(text, "SELECT facts()", **variables), session(text, **variables)
    assert found == expected and (expected is not None) == is_accepted, (text, variables, expected, found)


def reload() -> None:
    before = database.sql("SELECT pg_conf_load_time()")
    database.process.send_signal(signal.SIGHUP)
    until("the reload", lambda: database.sql("SELECT pg_conf_load_time()") != before)


def prepare() -> None:
    """Makes the table of positions note the session that changes it."""
    database.sql(
        f"""CREATE FUNCTION facts() RETURNS text LANGUAGE sql AS $$
            SELECT concat_ws('|', current_user, inet_server_addr(), ssl, version, client_dn,
                current_setting('work_mem'), current_setting('timezone'),
                substring(current_setting('application_name') FROM '^app.*'))
            FROM pg_stat_ssl WHERE pid = pg_backend_pid() $$;
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.facts = facts(); RETURN NEW; END $$;
        CREATE USER certified IN ROLE mirror; SET ROLE mirror; CREATE TABLE sessions {COLUMNS};
        CREATE TABLE sessions_position (prefix text PRIMARY KEY, position text, pass bigint NOT NULL DEFAULT 0,
            file bigint, has_leftovers boolean NOT NULL DEFAULT true, updated_at timestamptz, facts text);
        CREATE TRIGGER note BEFORE UPDATE ON sessions_position FOR EACH ROW EXECUTE FUNCTION note()"""
    )
    rules = database.home / "data/pg_hba.conf"
    rules.write_text("hostssl all certified 127.0.0.1/32 cert\n" + rules.read_text())
    database.sql(f"ALTER SYSTEM SET ssl_ca_file = '{database.home}/ca.pem'")
    reload()


def issue(name: str, issuer: Path | None, extensions: str = "", days: int = 2) -> Path:
    """Returns a certificate, whose key has the suffix `.key`. Without extensions, a valid one has version 1."""
    path = folder / f"certificate{next(numbers)}.pem"
    request = ["openssl", "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    request += ["-subj", f"/CN={name}", "-keyout", path.with_suffix(".key")]
    # Since OpenSSL 3.2, only `req` makes version 1.
    is_forced = not extensions and days > 0 and b"-x509v1" in REQUEST_OPTIONS
    sign = ["openssl", *(["req", "-x509v1", "-config", os.devnull] if is_forced else ["x509", "-req"])]
    sign += ["-in", "/dev/stdin", "-days", str(days), "-out", path]
    sign += ["-CA", issuer, "-CAkey", issuer.with_suffix(".key")] if issuer else ["-key", path.with_suffix(".key")]
    sign += ["-extfile", saved(extensions)] if extensions else []
    unsigned = subprocess.run(request, check=True, capture_output=True).stdout
    subprocess.run(sign, input=unsigned, check=True, capture_output=True)
    return path


def issue_expired(name: str, issuer: Path | None, extensions: str = "") -> Path:
    """Newer versions of OpenSSL refuse a negative number of days. So the certificate ends with its first second."""
    path = issue(name, issuer, extensions, days=0)
    time.sleep(1)
    return path


def check_settings() -> None:
    port, ca = database.port, database.home / "ca.pem"
    url = f"postgresql://mirror@127.0.0.1:{port}/postgres"
    for more in [
        "",
        "sslmode=allow gssencmode=disable target_session_attrs=primary client_encoding=UTF8",
        "channel_binding=require keepalives_count=3 sslsni=0 sslcompression=0",
        f"sslmode = verify-full sslrootcert='{ca}' ssl_max_protocol_version=TLSv1.2",
        r"application_name='app \'1\' \\' options=-c\ work_mem=5MB",
        "application_name=first application_name=app-sslmode=verify-ca",
    ]:
        as_psql(pairs(more))
    as_psql(f"{url}?application_name=app+a@b%26c&options=-c%20work_mem%3D6MB&ssl=true&sslrootcert={ca}")
    as_psql(f"postgres://mirror@{quote(str(database.home), safe='')}:{port}/postgres?sslmode=verify-full")
    as_psql(f"postgresql://mirror@127.0.0.1:{reserve_port()},127.0.0.1:{port}/postgres")
    as_psql(f"hostaddr=127.0.0.1 port={port} user=mirror dbname=postgres")
    as_psql(f"port={port}", PGHOST="127.0.0.1", PGUSER="mirror", PGDATABASE="postgres", PGSSLMODE="require")
    as_psql(f"host={database.home} dbname=postgres", PGPORT=port, PGUSER="mirror", PGDATABASE="other")
    as_psql(url, PGAPPNAME="app", PGOPTIONS="-c work_mem=7MB", PGTZ="Asia/Tokyo")
    as_psql(url, PGSSLMODE="verify-full", PGSSLROOTCERT=ca)
    as_psql(url, False, PGSSLMODE="verify-full", PGSSLROOTCERT=database.home / "other.pem")
    as_psql(url, False, PGSSLMODE="disable")
    as_psql(f"{url}?sslmode=verify-full", HOME=saved(ca.read_text(), name="home/.postgresql/root.crt").parents[1])
    services = saved("[other]\nuser=nobody\n\n[reports]\n# a comment\nuser=mirror\ndbname=postgres\n[last]\nuser=x\n")
    as_psql(f"host=127.0.0.1 port={port} service=reports", PGSERVICEFILE=services, PGUSER="nobody")

    lines = f"#*:*:*:*:no\n*:1:*:*:no\n\\*:*:*:*:no\n127.0.0.1:{port}:*:mirr\\or:{PASSWORD}\n*:*:*:*:no\n"
    as_psql(url, PGPASSWORD=None, HOME=saved(lines, name="home/.pgpass").parent)
    as_psql(url, False, PGPASSWORD=None, PGPASSFILE=saved(lines, 0o644))
    as_psql(url, False, PGPASSWORD="wrong", PGPASSFILE=saved(lines))
    client = issue("certified", ca)
    as_psql(pairs(f"user=certified sslcert={client} sslkey={client.with_suffix('.key')}"))
    as_psql(pairs("user=certified"), False)

    # The psql of PostgreSQL 15 lacks `system`. The other lines differ from it on purpose.
    assert session(f"{url}?sslrootcert=system", SSL_CERT_FILE=ca)
    assert not session(f"{url}?sslrootcert=system", SSL_CERT_FILE=database.home / "other.pem")
    assert not session(pairs("sslmode=verify-ca", "localhost"), SSL_CERT_FILE=ca)
    assert not session(f"{url}?sslmode=require", SSL_CERT_FILE=database.home / "other.pem")
    assert "|t|" in session(url, "--database-ca", ca, PGSSLMODE="disable")
    for mode in ["disable", "allow", "prefer", "require"]:
        remote = mirror(pairs("hostaddr=127.0.0.1", "db.example.org"), "t", PGSSLMODE=mode, SSL_CERT_FILE=ca)
        fails(remote, "not valid for name")
    assert "|127.0.0.1|" in session(pairs(f"host={database.home}"))


def check_refusals() -> None:
    for pair in ["gssencmode=require", "sslcrl=x", "sslmod=require", "port=x", "connect_timeout=x", "sslcert=/none"]:
        fails(mirror(pairs(pair), "t"), pair.split("=")[0] + " in --database")
    for variable in ["PGSSLCRL", "PGREQUIREPEER", "PGSSLMODE", "PGCONNECT_TIMEOUT", "PGSERVICE"]:
        fails(mirror(pairs(), "t", **{variable: "s3cret"}), variable)
    server = f"127.0.0.1:{database.port}"
    for text in [
        pairs("password=a s3cret=b"),
        pairs("password=a s3cret"),
        pairs("password='s3cret"),
        f"postgresql://mirror:a@s3cret@{server}/postgres",
        f"postgresql://{server}/postgres?password=a&s3cret=b",
        f"postgresql:/mirror:s3cret@{server}/postgres",
    ]:
        fails(mirror(None, "t", CRDT_HOST_DATABASE=text, PGHOST=database.home), "--database")
    text = f"postgresql://mirror:{quote(PASSWORD)}@{server}/postgres?pgbouncer=true"
    fails(mirror(None, "t", CRDT_HOST_DATABASE=text), "pgbouncer in --database")


def check_certificates() -> None:
    is_ca, is_leaf = "basicConstraints=critical,CA:TRUE\n", "basicConstraints=CA:FALSE\n"
    root, last = issue("root", None, is_ca), issue("last", None, "basicConstraints=CA:TRUE,pathlen:0")
    middle, too_deep, plain = issue("middle", root, is_ca), issue("deep", last, is_ca), issue("plain", root, is_leaf)
    own, expired = issue("localhost", None, is_ca), issue_expired("localhost", None, is_ca)
    ended = issue_expired("ended", None, is_ca)
    limited = issue("limited", None, is_ca + "nameConstraints=permitted;DNS:example.org")
    # The chain of the server, the authority, and the number of accepting modes among verify-ca and verify-full.
    for chain, authority, modes in [
        ([own], own, 2),
        ([own], issue("localhost", None, is_ca), 0),
        ([expired], expired, 0),
        ([issue("localhost", root)], root, 2),
        ([issue("elsewhere", root)], root, 1),
        ([issue_expired("localhost", root)], root, 0),
        ([issue("localhost", issue("root", None, is_ca))], root, 0),
        ([issue("localhost", middle), middle], root, 2),
        ([issue("localhost", plain), plain], root, 0),
        ([issue("localhost", too_deep), too_deep], last, 0),
        ([issue("localhost", too_deep, is_leaf), too_deep], last, 0),
        ([issue("localhost", last, is_leaf), last], last, 2),
        ([issue("localhost", ended)], ended, 0),
        ([issue("localhost", ended, is_leaf)], ended, 0),
        ([issue("localhost", root, is_ca)], root, 2),
        ([issue("localhost", root, is_ca + "extendedKeyUsage=clientAuth")], root, 0),
        ([issue("project:instance", root, is_leaf)], root, 1),
        ([issue("localhost", root, is_leaf + "subjectAltName=DNS:elsewhere")], root, 1),
        ([issue("db.example.com", limited)], limited, 0),
    ]:
        (database.home / "server.crt").write_text("".join(path.read_text() for path in chain))
        shutil.copyfile(chain[0].with_suffix(".key"), database.home / "server.key")
        reload()
        more = f"hostaddr=127.0.0.1 sslrootcert={authority}"
        as_psql(pairs(f"{more} sslmode=verify-ca ssl_max_protocol_version=TLSv1.2", "localhost"), modes > 0)
        as_psql(pairs(f"{more} sslmode=verify-full", "localhost"), modes > 1)


def pooler(settings: str) -> tuple[Process, int]:
    port, users = reserve_port(), saved('"mirror" ""\n', 0o644)
    text = f"[databases]\npostgres = host={database.home} port={database.port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
    text += f"listen_port = {port}\nunix_socket_dir =\nauth_type = trust\nauth_file = {users}\n"
    text += f"pool_mode = transaction\n{settings}\n"
    process = Process(["pgbouncer", saved(text, 0o644)], **({"user": "postgres"} if os.geteuid() == 0 else {}))
    until("the pooler", lambda: psql(pairs(f"port={port}"), "SELECT 1"))
    return process, port


def check_pooler() -> None:
    """All clients share one process of the server, so each one would see the state of the others."""
    text = pairs(f"port={pooler('default_pool_size = 1')[1]}")
    state = """SELECT (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()),
        (SELECT count(*) FROM pg_prepared_statements), (SELECT md5(array_agg(setting)::text) FROM pg_settings)"""
    before = psql(text, state)
    mirrors = [mirror(text, "pooled", prefix="p/", PGTZ="Asia/Tokyo") for _ in range(2)]
    until("a standby", lambda: any("standby" in process.log.read_text() for process in mirrors))
    host.write([("p/1", 1)])
    database.wait_for("pooled", {"p/1": 1})
    assert before and psql(text, state) == before
    writer, standby = sorted(mirrors, key=lambda process: "standby" in process.log.read_text())
    writer.process.send_signal(signal.SIGSTOP)
    host.write([("p/1", 2)])
    database.wait_for("pooled", {"p/1": 2})
    writer.process.send_signal(signal.SIGCONT)
    writer.wait_for_log("standby")
    writer.kill()
    standby.kill()
    fails(mirror(f"{text} dbname=missing", "t"), "no such database")


def freeze_connection() -> Callable[[], None]:
    """Stops the pooler of a mirror that knows a second server. Returns the check, which can wait half a minute."""
    frozen, port = pooler("server_reset_query_always = 1")
    servers = f"host=127.0.0.1,{database.home} port={port},{database.port} user=mirror dbname=postgres"
    process = mirror(f"{servers} connect_timeout=2", "frozen", prefix="f/")
    host.write([("f/1", 1)])
    database.wait_for("frozen", {"f/1": 1})
    frozen.process.send_signal(signal.SIGSTOP)
    host.write([("f/1", 2)])

    def check() -> None:
        process.wait_for_log("no answer within 30 s")
        database.wait_for("frozen", {"f/1": 2})
        process.kill()

    return check


def check_statement_timeout() -> None:
    """A statement with more than ten rows takes too long, and so does one with the value 7."""
    database.sql(
        f"""CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF (SELECT count(*) > 10 OR bool_or(value = '7') FROM changed) THEN PERFORM pg_sleep(60); END IF;
            RETURN NULL; END $$;
        SET ROLE mirror; CREATE TABLE slow {COLUMNS};
        INSERT INTO slow SELECT 'd/old' || n, '0', NULL, 0 FROM generate_series(1, 50) AS n;
        CREATE TRIGGER a AFTER INSERT ON slow REFERENCING NEW TABLE changed EXECUTE FUNCTION slow();
        CREATE TRIGGER b AFTER UPDATE ON slow REFERENCING NEW TABLE changed EXECUTE FUNCTION slow()"""
    )
    process = mirror(pairs(server=database.home), "slow", PGOPTIONS="-c statement_timeout=500")
    database.wait_for("slow WHERE problem IS NULL", {name: n for name, n in DOCUMENTS.items() if n != 7})
    assert database.rows("slow WHERE problem LIKE '%statement timeout'") == {"d/7": None}
    process.kill()


def check_slow_page() -> None:
    """A slow transaction must end with a new `updated_at`, or a standby would take over."""
    database.sql(
        f"""SET ROLE mirror; CREATE TABLE late {COLUMNS};
        CREATE TABLE late_position (LIKE sessions_position INCLUDING ALL);
        CREATE TABLE steps (id bigint DEFAULT txid_current(), step text, at timestamptz DEFAULT clock_timestamp());
        CREATE FUNCTION step() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            PERFORM pg_sleep(TG_ARGV[0]::int); INSERT INTO steps (step) VALUES (TG_NAME); RETURN NULL; END $$;
        CREATE TRIGGER rows AFTER INSERT ON late EXECUTE FUNCTION step(1);
        CREATE TRIGGER time AFTER UPDATE OF updated_at ON late_position EXECUTE FUNCTION step(0)"""
    )
    process = mirror(pairs(server=database.home), "late")
    database.wait_for("late", DOCUMENTS)
    process.kill()
    steps = database.sql("SELECT step FROM steps WHERE id IN (SELECT id FROM steps WHERE step = 'rows') ORDER BY at")
    assert steps.split()[-2:] == ["rows", "time"], steps


def check_emptied_tables() -> None:
    database.sql(
        f"""SET ROLE mirror; CREATE UNLOGGED TABLE unlogged {COLUMNS};
        CREATE TABLE parted {COLUMNS} PARTITION BY HASH (name);
        CREATE TABLE even PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE UNLOGGED TABLE odd PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1)"""
    )
    for table in ["unlogged", "parted"]:
        mirror(pairs(server=database.home), table)
        database.wait_for(table, DOCUMENTS)
    for table in ["parted", "even"]:
        database.sql(f"TRUNCATE {table}")
        database.wait_for("parted", DOCUMENTS)
    database.restart()
    for table in ["unlogged", "parted"]:
        database.wait_for(table, DOCUMENTS)


def check_all(*servers: Database | Host) -> None:
    global database, host
    database, host = servers
    host.write(DOCUMENTS.items())
    prepare()
    check_frozen = freeze_connection()
    check_settings()
    check_refusals()
    check_certificates()
    check_pooler()
    check_statement_timeout()
    check_slow_page()
    check_frozen()
    check_emptied_tables()


base.run(check_all)
