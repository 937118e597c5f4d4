"""Imports tables from a database of its own: `python3 -B crdt-host/tests/databases.py PATH/crdt-host postgresql|mysql`.

It runs the blocks of docs/running/import-export.md for that system, and the other routes that the guide names. The
database also prints each cell in hexadecimal, which no escape or encoding can change. The host must have those values.
"""

import getpass
import json
import os
import random
import re
import subprocess
from decimal import Decimal
from pathlib import Path

import mirror as base
from mirror import Database, Host, Process, folder, until

GUIDE = (Path(__file__).parents[2] / "docs/running/import-export.md").read_text()
PIECES = ["\\", "\t", "\n", "\r", '"', "'", ",", ";", "|", " ", "n", "N", "0", ".", "é", "🌱", "NULL"]
chance = random.Random(1)
TEXTS = [
    *["plain", None, "NULL", "", "null", "\\N", "\\.", "NA", " ", " padded ", "007", "1e5", "true", '{"a": 1}'],
    *["C:\\new\\table\\", "\\\\n", "\\u0041", "a\tb", "\t", "one\ntwo", "form\r\nfield\r\n", "lone\rreturn", "end\r"],
    *['"Quoted"', '"open', 'a ""b""', "it's", "a,b;c|d", "\x01\b\v\f\x1a\x1b\x7f", "\ufeffmark", "\u0085\u2028\u00a0"],
    *["Grüße, 東京, שלום", "🌱👩‍👩‍👧", 'a:1:{s:3:"url";s:5:"a\\/b/";}', "<p>long</p>\r\n" * 1500],
    *("".join(chance.choices(PIECES, k=chance.randrange(1, 8))) for _ in range(60)),
]
# psql drops such a noncharacter from the result of a SELECT, and keeps it in a COPY.
NONCHARACTER = "\U0010ffff"
INTEGERS = [0, None, -1, 2**53 + 1, 2**63 - 1, -(2**63)]
DECIMALS = ["19.990", "0.100", None, "-0.001", "1.234", "999999999999.999", "5.000"]
DATES = ["2024-02-29 23:59:59", "1000-01-01 00:00:00", "9999-12-31 23:59:59", None]
INDENTED = '{\r\n\t"a": [1, 2.5, null],\n"b\\\\": "\\"\\n\\ud83c\\udf31"\n}'
JSONS = [INDENTED, None, "null", '"NULL"', "[]", "9007199254740993"]
PAIRS = [(1, 12, 0), (11, 2, None), (1, 1, -5), (2**53 + 1, 2**53, 2**31 - 1)]
# Equal rows, and rows without any content.
VISITS = [("a", "b"), ("a", "b"), (None, None), ("", ""), ("\\", None)]


def parsed(text):
    """Reads JSON without rounding. A pair marks each number, because Python takes 1 for `True`."""
    return json.loads(text, parse_int=number, parse_float=number)


def number(text):
    return ("number", Decimal(text))


def posts(texts):
    """Each text is once in the middle of a row, and once at its end."""
    for at, text in enumerate(texts):
        others = [values[at % len(values)] for values in (DATES, INTEGERS, DECIMALS, JSONS)]
        yield (at + 1, texts[at - 1], *others, text)


class Source:
    """A database, and a shell whose clients reach only that database and the host."""

    def __init__(self, host, variables):
        self.host, self.home = host, folder / "home"
        self.home.mkdir()
        (self.home / "crdt-host").symlink_to(base.options.program)
        # Without a locale, the commands themselves must choose UTF-8.
        self.variables = {"HOME": str(self.home), "PATH": f"{self.home}:{os.environ['PATH']}", **variables}
        self.variables |= {"CRDT_HOST_URL": f"http://127.0.0.1:{host.port}", "CRDT_HOST_TOKEN": base.writer_token}
        self.cells, self.prefixes = 0, set()

    def shell(self, script, code=0):
        command = ["bash", "-euo", "pipefail", "-c", script]
        done = subprocess.run(command, cwd=self.home, env=self.variables, capture_output=True, text=True, timeout=120)
        assert done.returncode == code, f"{script}\nended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def follow_guide(self):
        scripts = re.findall(rf"```sh {system}\n(.*?)```", GUIDE, re.DOTALL)
        assert scripts, f"the guide has no block for {system}"
        for script in scripts:
            self.shell(script)

    def create(self, table, columns, rows):
        def literal(value):
            return "NULL" if value is None else self.FROM_HEX.format(str(value).encode().hex())

        values = ", ".join(f"({', '.join(map(literal, row))})" for row in rows)
        self.insert(table, columns, values)

    def rows(self, table, fields):
        """Returns the rows of a table or a query. `fields` has the function that converts the text of each column."""
        cells = ", ".join(f"coalesce({self.TO_HEX.format(field)}, '-')" for field in fields)
        lines = self.sql(f"SELECT concat_ws(':', {cells}) FROM {table}").splitlines()
        assert lines, table
        rows = [zip(fields.items(), line.split(":"), strict=True) for line in lines]
        return [
            {field: None if cell == "-" else read(bytes.fromhex(cell).decode()) for (field, read), cell in row}
            for row in rows
        ]

    def documents(self, prefix):
        connection = self.host.connect()
        names = json.loads(self.host.ask(connection, "GET", f"/documents?prefix={prefix}")[1])
        return {name: parsed(self.host.ask(connection, "GET", f"/documents/{name}")[1]) for name in names}

    def expect(self, prefix, table, key, fields):
        """Compares the documents below a prefix with a table. Without a key, the names count the rows."""
        rows = self.rows(table, fields)
        ids = [row.values() for row in self.rows(table, dict.fromkeys(key, str))] if key else None
        names = [prefix + ("/".join(ids[at]) if ids else str(at + 1)) for at in range(len(rows))]
        documents = self.documents(prefix)
        assert set(documents) == set(names), f"{prefix} lacks or adds {set(documents) ^ set(names)}"
        for name, row in zip(names, rows, strict=True):
            assert documents[name] == row, f"{name} is\n{documents[name]!r:.2000}\nand not\n{row!r:.2000}"
        self.cells += len(rows) * len(fields)
        self.prefixes.add(prefix)

    def refuses(self, arguments, *advice):
        output = self.shell(f"crdt-host import --prefix refused/ {arguments}", code=1)
        assert all(text in output for text in advice), output
        assert self.documents("refused/") == {}

    def finish(self):
        names = json.loads(self.host.ask(self.host.connect(), "GET", "/documents")[1])
        assert {name.split("/")[0] + "/" for name in names} == self.prefixes, "an import has no comparison"
        print(f"{self.cells} cells of {len(self.prefixes)} imports equal those in {system}")


class Postgresql(Source):
    FROM_HEX = "convert_from('\\x{}', 'UTF8')"
    TO_HEX = "encode(convert_to({}::text, 'UTF8'), 'hex')"

    def __init__(self, host):
        self.server = Database()
        super().__init__(host, {"PGHOST": str(self.server.home), "PGPORT": str(self.server.port), "PGUSER": "postgres"})

    def sql(self, statement):
        return self.server.sql(statement)

    def insert(self, table, columns, values):
        casts = ", ".join(f"column{at + 1}::{column.split()[1]}" for at, column in enumerate(columns))
        self.sql(f"CREATE TABLE {table} ({', '.join(columns)})")
        self.sql(f"INSERT INTO {table} SELECT {casts} FROM (VALUES {values}) v")


class Mariadb(Source):
    FROM_HEX = "CONVERT(x'{}' USING utf8mb4)"
    TO_HEX = "HEX(CAST({} AS CHAR CHARACTER SET utf8mb4))"

    def __init__(self, host):
        super().__init__(host, {})
        self.socket = folder / "mariadb.socket"
        settings = ["--no-defaults", f"--datadir={folder}/mariadb", f"--user={getpass.getuser()}", f"--tmpdir={folder}"]
        install = ["mariadb-install-db", *settings, "--auth-root-authentication-method=normal", "--skip-test-db"]
        subprocess.run(install, check=True, capture_output=True)
        Process(["/usr/sbin/mariadbd", *settings, "--skip-networking", f"--socket={self.socket}"])
        until("MariaDB", lambda: self.run("CREATE DATABASE blog CHARACTER SET utf8mb4").returncode == 0)
        # The files in /etc name the socket of the system's server. The last value counts.
        (self.home / ".my.cnf").write_text(f"[mysql]\nhost=localhost\nsocket={self.socket}\nuser=root\ndatabase=blog\n")
        assert re.findall(r"--socket=(\S+)", self.shell("mysql --print-defaults"))[-1] == str(self.socket)

    def run(self, statement):
        command = ["mysql", "--no-defaults", f"--socket={self.socket}", "--user=root", "-N", "--batch"]
        return subprocess.run(command, input=statement, capture_output=True, text=True, env=self.variables)

    def sql(self, statement):
        result = self.run(f"USE blog; {statement}")
        assert result.returncode == 0, result.stderr
        return result.stdout

    def insert(self, table, columns, values):
        self.sql(f"CREATE TABLE {table} ({', '.join(columns)}); INSERT INTO {table} VALUES {values}")


def check_postgresql(source):
    columns = ["id int PRIMARY KEY", "title text", "date timestamp", "views bigint", "price numeric(15,3)", "meta json"]
    source.create("posts", [*columns, "content text"], posts(TEXTS))
    source.create("post_tags", ["post bigint", "tag bigint", "place int"], PAIRS)
    source.create("visits", ["page text", "agent text"], VISITS)
    source.create("sums", ["id int", "total numeric"], [(1, "123456789012345678901234"), (2, "1234567890123456.78")])
    cells = {"id": number, "title": str, "date": str, "views": number, "price": number, "meta": str, "content": str}
    visits = {"page": str, "agent": str}

    source.follow_guide()
    source.expect("posts/", "posts", ["id"], cells | {"date": lambda text: text.replace(" ", "T"), "meta": parsed})
    source.expect("post_tags/", "post_tags", ["post", "tag"], dict.fromkeys(["post", "tag", "place"], number))

    source.variables["PGCLIENTENCODING"] = "UTF8"
    source.shell("""
        psql -XAtc 'SELECT row_to_json(t.*)::jsonb FROM visits t' | crdt-host import --prefix visits/ --id '#' -
        psql -XAtc 'SELECT row_to_json(t.*)::jsonb FROM sums t' > sums.jsonl
        psql -XAtc 'SELECT row_to_json(t.*)::jsonb FROM (SELECT id, total::text FROM sums) t' |
            crdt-host import --prefix sums/ -
    """)
    source.expect("visits/", "visits", [], visits)
    source.shell("head -n 1 sums.jsonl > integer.jsonl")
    source.refuses("integer.jsonl", "123456789012345678901234")
    output = source.shell("crdt-host import --prefix sums/ sums.jsonl", code=1)
    assert "such as 1234567890123456.78 to a double" in output, output
    source.expect("sums/", "sums", ["id"], {"id": number, "total": str})

    source.sql(f"INSERT INTO posts (id, content) VALUES (0, '{NONCHARACTER}')")
    for form, options in {"text": "--format postgresql", "csv": "--null ''"}.items():
        for table in ["posts", "visits"]:
            source.shell(f"psql -Xc 'COPY {table} TO STDOUT (FORMAT {form}, HEADER)' > {table}.{form}")
        source.shell(f"crdt-host import --prefix {form}/ {options} --numbers id,views,price posts.{form}")
        source.expect(f"{form}/", "posts", ["id"], cells)
        source.shell(f"crdt-host import --prefix {form}-visits/ {options} --id '#' visits.{form}")
        source.expect(f"{form}-visits/", "visits", [], visits)
    source.refuses("posts.text", "--format", "postgresql")


def check_mysql(source):
    columns = ["ID bigint unsigned PRIMARY KEY", "post_title longtext", "post_date datetime", "views bigint"]
    columns += ["price decimal(15,3)", "meta json", "post_content longtext"]
    source.create("wp_posts", columns, posts([*TEXTS, "a\0b", NONCHARACTER]))
    source.sql(f"INSERT INTO wp_posts (ID, post_date) VALUES ({2**63 - 1}, '0000-00-00 00:00:00')")
    source.create("wp_term_relationships", ["object_id bigint", "term_taxonomy_id bigint", "term_order int"], PAIRS)
    source.create("visits", ["page text", "agent text"], VISITS)

    source.follow_guide()
    renamed = "(SELECT ID id, post_title title, post_content content, post_date date FROM wp_posts) t"
    source.expect("posts/", renamed, ["id"], {"id": number, "title": str, "content": str, "date": str})
    key = ["object_id", "term_taxonomy_id"]
    source.expect("terms/", "wp_term_relationships", key, dict.fromkeys(key, str) | {"term_order": number})

    client = "mysql --batch --default-character-set=utf8mb4"
    typed = {"ID": number, "views": number, "price": number, "meta": parsed}
    pairs = ", ".join(f"'{field}', {field}" for field in typed)
    source.shell(f"""
        {client} -N --raw -e "SELECT JSON_OBJECT({pairs}) FROM wp_posts" | crdt-host import --prefix typed/ --id ID -
        {client} -e 'SELECT * FROM visits' | crdt-host import --prefix visits/ --format mysql --id '#' -
        {client} -e 'SELECT * FROM wp_posts' > posts.tsv
        {client} -e "SELECT ID, post_date FROM wp_posts INTO OUTFILE '{source.home}/headless.tsv'"
    """)
    source.expect("typed/", "wp_posts", ["ID"], typed)
    source.expect("visits/", "visits", [], {"page": str, "agent": str})
    source.refuses("--id ID posts.tsv", "--format", "mysql")
    source.refuses("--id ID --format mysql headless.tsv", "header")

    # This format prints NULL and the text `NULL` alike, so the import must say how it has decided.
    output = source.shell("crdt-host import --prefix batch/ --format mysql --id ID --numbers ID,views,price posts.tsv")
    assert "--null" in output, output
    texts = dict.fromkeys(["post_title", "post_content"], lambda text: None if text == "NULL" else text)
    source.expect("batch/", "wp_posts", ["ID"], typed | texts | {"post_date": str, "meta": str})


SYSTEMS = {"postgresql": (Postgresql, check_postgresql), "mysql": (Mariadb, check_mysql)}
base.parser.description = __doc__
base.parser.add_argument("system", choices=SYSTEMS)
system = base.parser.parse_args().system
with base.running():
    start, check = SYSTEMS[system]
    source = start(Host("main"))
    check(source)
    source.finish()
