"""Runs the guides in docs/running with nginx on loopback: `python3 crdt-host/tests/guide.py PATH/crdt-host`.

The first line of each shell block names its machines. A machine is a folder and a loopback address. Shell functions
stand in for ssh, scp, useradd and chown, and one for systemctl runs the commands of the unit.
"""

import base64
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from urllib.request import Request, urlopen

from launcher import reserve_port, running, until

REPOSITORY = Path(__file__).resolve().parents[2]
PAGES = ["cluster", "monitoring", "backups", "members"]
GUIDE = "".join((REPOSITORY / f"docs/running/{page}.md").read_text() for page in PAGES)
UNIT = (REPOSITORY / "crdt-host/crdt-host.service").read_text()
INSTALLER = (REPOSITORY / "crdt-host/install.sh").read_text()
HOSTS = {"tokyo": 1, "oslo": 2, "lima": 3}
FOLDERS = ["etc/systemd/system", "etc/ssl/private", "etc/prometheus", "usr/local/bin", "var/lib", "var/backups"]
SITE = "app.example.org"
GARDEN = {"title": "Garden"}
SHOP = {"items": [{"sku": "tea"}]}
# Lines of a settings file, and the values that systemd 252 reads from them.
SETTINGS = {
    "CRDT_HOST_YJS=pages/, notes/": "pages/, notes/",
    "  SPACES = a  b \t\r": "a  b",
    "CODE=$(touch ran) `touch ran`; touch ran & $HOME ~ # *": "$(touch ran) `touch ran`; touch ran & $HOME ~ # *",
    "INNER=it's \"so\" 🌱": "it's \"so\" 🌱",
    r"BARE=a\\b\c\ ": "a\\bc ",
    r"""SINGLE=' a\"$b '""": r' a\"$b ',
    r'DOUBLE="a\"\\\$\n$b"': r'a"\$\n$b',
    "CONTINUED=a, \\\n b": "a,  b",
    "LINES='a\n\n#b=c'": "a\n\n#b=c",
    "EMPTY=": "",
}

# Paths in a remote command or target already have the folder of their machine.
STAND_INS = """
ssh() { shift; (cd "$machine"; "$@"); }
sh() { if test "$1" = install.sh; then test -f "$1"; source "$machine/installer" "${@:2}"; else command sh "$@"; fi; }
scp() { local target=${*: -1}; target=${target#*:}; cp "${@:1:$#-1}" "${target:-$machine}"; }
useradd() { grep -qx "User=${*: -1}" "$machine/unit"; }
chown() { grep -qx "User=$2" "$machine/unit" && test -e "$3"; }
curl() { command curl -sS --noproxy '*' --cacert "$machine/../site.pem" --connect-to "::$address:$https" "$@"; }
unit() { sed -n "s/^$1=//p" "$machine/unit"; }
systemctl() {
    test -f "$machine/etc/systemd/system/${*: -1}.service"
    case $1 in
    enable) ;;
    restart)
        test ! -e "$machine/pid" || systemctl stop "$2"
        systemctl start "$2"
        ;;
    start)
        mkdir -p "$machine/var/lib/$(unit StateDirectory)"
        (
            export $(unit Environment)
            set -a; source "$(unit EnvironmentFile | sed 's/^-//')"
            $(unit ExecStart) & echo $! > "$machine/pid"
            code=0; wait $! || code=$?
            rm "$machine/pid"; echo $code > "$machine/exit"
        ) >> "$machine/log" 2>&1 &
        ;;
    stop | disable)
        rm -f "$machine/exit"
        kill "$(cat "$machine/pid")"
        until test -s "$machine/exit"; do sleep 0.1; done
        test "$(cat "$machine/exit")" = 0
        ;;
    reload) MAINPID=$(cat "$machine/pid") sh -c "$(unit ExecReload | sed 's|/bin/||')" ;;
    *) false ;;
    esac
}
"""


def address(name):
    return f"127.0.0.{HOSTS[name]}"


class Cluster:
    def __init__(self, root, program, cleanup):
        self.root, self.program, self.cleanup = root, program, cleanup
        addresses = [address(name) for name in HOSTS]
        self.http, self.https, self.links, self.drill = (reserve_port(addresses) for _ in range(4))
        self.running = list(HOSTS)
        for name in HOSTS:
            for folder in FOLDERS:
                (root / name / folder).mkdir(parents=True)
            (root / name / "unit").write_text(self.localised(UNIT, name))
            (root / name / "installer").write_text(self.localised(INSTALLER.replace("0.0.0.0", address(name)), name))
        (root / "own/crdt-host").mkdir(parents=True)
        (root / "own/crdt-host/crdt-host.service").write_text(UNIT)
        (root / "own/crdt-host/install.sh").write_text(INSTALLER)
        (root / "bin").mkdir()
        (root / "bin/crdt-host").symlink_to(program)

    def localised(self, text, name):
        """Moves paths, addresses and ports to those of a machine."""
        text = re.sub(r"/(etc|var|usr/local)/", lambda found: f"{self.root / name}{found[0]}", text)
        text = text.replace("127.0.0.1:8080", f"{address(name)}:{self.http}").replace(":4433", f":{self.links}")
        text = text.replace("127.0.0.1:8081", f"{address(name)}:{self.drill}")
        return text.replace("192.0.2.", "127.0.0.").replace("listen 443", f"listen {address(name)}:{self.https}")

    def spawn(self, *command, stdout=None, **options):
        """Starts a program in a process group of its own, which ends with the test."""
        return self.cleanup.enter_context(running(command, stdout=stdout, start_new_session=True, **options))

    def shell(self, script, name, is_own):
        machine = self.root / name
        variables = {"name": name, "address": address(name), "machine": str(machine), "https": str(self.https)}
        variables["PATH"] = f"{self.root / 'bin'}:{os.environ['PATH']}"
        # The guide tells the operator to load the settings into each shell on a host.
        if not is_own and (machine / "etc/crdt-host/settings").exists():
            script = re.search(r"^set -a.*\n", GUIDE, re.MULTILINE)[0] + script
        script = STAND_INS + self.localised(script, name)
        return self.spawn("bash", "-euc", script, cwd=self.root / "own" if is_own else machine, env=variables)

    def follow(self, title):
        """Runs all shell blocks of a section."""
        print(f"== {title}", flush=True)
        for script in blocks(title, "sh"):
            for name in machines(script, self.running):
                assert self.shell(script, name, "your machine" in script.splitlines()[0]).wait() == 0, script

    def start_nginx(self):
        key, cert = self.root / "site.key", self.root / "site.pem"
        request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={SITE}".split()
        files = ["-addext", f"subjectAltName=DNS:{SITE}", "-keyout", key, "-out", cert]
        subprocess.run(["openssl", *request, *files], check=True, capture_output=True)
        [settings] = blocks("nginx", "nginx")
        for name in HOSTS:
            machine = self.root / name
            shutil.copy(cert, machine / f"etc/ssl/{SITE}.pem")
            shutil.copy(key, machine / f"etc/ssl/private/{SITE}.key")
            kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            temporary = "".join(f"{kind}_temp_path {machine};" for kind in kinds)
            head = f"daemon off; master_process off; pid {machine}/nginx.pid; events {{}}"
            body = f"access_log off; {temporary} {self.localised(settings, name)}"
            (machine / "nginx.conf").write_text(f"{head} http {{ {body} }}")
            nginx = self.spawn(shutil.which("nginx") or "/usr/sbin/nginx", "-e", "stderr", "-c", machine / "nginx.conf")
            # nginx writes this file after it has opened its port.
            while not (machine / "nginx.pid").exists():
                assert nginx.poll() is None, "nginx did not start"
                time.sleep(0.05)

    def token(self, user):
        return (self.root / f"own/secrets/{user}.token").read_text().strip()

    def connect(self, name):
        context = ssl.create_default_context(cafile=self.root / "site.pem")
        link = context.wrap_socket(socket.create_connection((address(name), self.https)), server_hostname=SITE)
        return self.cleanup.enter_context(link)

    def ask(self, name, path, user=None, method="GET", body=None, origin=f"https://{SITE}"):
        link = http.client.HTTPConnection(SITE)
        link.sock = self.connect(name)
        headers = {"Origin": origin, "Content-Type": "application/json"}
        if user:
            headers["Authorization"] = f"Bearer {self.token(user)}"
        link.request(method, path, body, headers)
        return link.getresponse()

    def has_garden(self):
        return all(json.load(self.ask(name, "/documents/boards/42", "app")) == GARDEN for name in self.running)

    def status(self, name):
        return json.load(self.ask(name, "/status", "admin"))


def blocks(title, language):
    section = GUIDE.split(f"\n## {title}\n")[1].split("\n## ")[0]
    found = re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
    assert found, title
    blocks.used.update(found)
    return found


blocks.used = set()


def machines(script, started):
    place = script.splitlines()[0]
    return started if "each host" in place else [name for name in HOSTS if name in place] or ["tokyo"]


def count_commands(title):
    scripts = blocks(title, "sh")
    return sum(len(re.findall(r"^[a-z]", script, re.MULTILINE)) * len(machines(script, HOSTS)) for script in scripts)


def run_single_host(cluster):
    """Leaves the data of a host with the default name, with ten seats."""
    listen = f"{address('tokyo')}:{cluster.http}"
    host = cluster.spawn(cluster.program, "--http", listen, cwd=cluster.root / "tokyo", stdout=subprocess.PIPE)
    host.stdout.readline()
    headers = {"Content-Type": "application/json", "crdt-kinds": '{"/seats": "stock"}'}
    urlopen(Request(f"http://{listen}/documents/event", b'{"seats": 10}', headers, method="PUT")).close()
    host.terminate()
    assert host.wait() == 0


def check_growth(cluster):
    until("no blocking members", lambda: all(cluster.status(name)["blocking_members"] == [] for name in HOSTS))
    sale = '[{"op": "add", "at": "/seats", "amount": -10}]'
    statuses = [cluster.ask("lima", "/documents/event?expires=3600", "app", "POST", sale).status for _ in range(2)]
    assert statuses == [200, 409], statuses


def check_proxy(cluster):
    assert cluster.has_garden()
    statuses = {path: cluster.ask("oslo", path).status for path in ["/ready", "/live", "/backup", "/documents"]}
    assert statuses == {"/ready": 200, "/live": 200, "/backup": 401, "/documents": 401}, statuses
    assert cluster.ask("oslo", "/documents", "app", origin="https://example.org").status == 403
    assert cluster.ask("oslo", "/admin/heal", "prometheus", "POST").status == 403

    events = (line for line in cluster.ask("lima", "/events/later", "app") if line.startswith(b"data: "))
    assert next(events) == b"data: null\n"
    assert cluster.ask("tokyo", "/documents/later", "app", "PUT", "7").status == 200
    assert next(events) == b"data: 7\n"

    page = cluster.connect("oslo").makefile("rwb", buffering=0)
    head = f"GET /replicas/boards/42 HTTP/1.1\r\nHost: {SITE}\r\nOrigin: https://{SITE}\r\nConnection: upgrade\r\n"
    key = base64.b64encode(bytes(16)).decode()
    page.write(f"{head}Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\r\n".encode())
    assert b" 101 " in page.readline()
    until("the end of the headers", lambda: page.readline() == b"\r\n")
    greeting = json.dumps({"token": cluster.token("app")}).encode()
    page.write(bytes([0x81, 0x80 | len(greeting), 0, 0, 0, 0]) + greeting)
    assert b'"node":"oslo"' in page.read(1000)
    page.close()


def check_drill(cluster):
    """The drill runs in a shell with the settings of the cluster, whose shop has been emptied since the backup."""
    folder = cluster.root / "tokyo/var/backups"
    [backup] = folder.iterdir()
    content = backup.read_bytes()
    cluster.follow("Inspect a backup")
    exported = [json.loads(line) for line in (folder / "drill.jsonl").read_text().splitlines()]
    assert [record["value"] for record in exported if record.get("name") == "shop"] == [SHOP], exported
    assert backup.read_bytes() == content
    assert sorted(member["name"] for member in cluster.status("oslo")["members"]) == ["lima", "tokyo"]


def check_files(cluster):
    machine = cluster.root / "tokyo"
    [settings] = blocks("Alerts", "yaml")
    metrics = cluster.ask("tokyo", "/metrics", "prometheus").read()
    assert b"crdt_sync_ready" in metrics
    if shutil.which("promtool"):
        shutil.copy(REPOSITORY / "crdt-host/alerts.yml", machine / "etc/prometheus")
        shutil.copy(cluster.root / "own/secrets/prometheus.token", machine / "etc/prometheus")
        (machine / "prometheus.yml").write_text(cluster.localised(settings, "tokyo"))
        subprocess.run(["promtool", "check", "config", machine / "prometheus.yml"], check=True)
    else:
        print("promtool is missing, so the settings of Prometheus are not checked")
    if shutil.which("systemd-analyze"):
        unit = shutil.copy(machine / "unit", machine / "crdt-host.service")
        found = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True, check=False)
        # An unknown setting only gives a warning.
        assert found.returncode == 0 and "crdt-host.service" not in found.stderr, found.stderr
    else:
        print("systemd-analyze is missing, so the unit is not verified")


def check_settings(cluster):
    """The installer and the shell of an operator take the settings as systemd does, and run none of them."""
    cluster.follow("Prepare")
    machine, settings = cluster.root / "tokyo", cluster.root / "own/secrets/settings"
    copy, start = blocks("Start", "sh")[:2]
    settings.write_text("A='open\n")
    assert cluster.shell(copy + start, "tokyo", True).wait() == 1
    assert not (machine / "usr/local/bin/crdt-host").exists()

    settings.write_text("\n".join(["\ufeff# it's a comment", "; touch ran", "touch ran", *SETTINGS]))
    assert cluster.shell(f"{copy}exec 2>warnings\n{start}", "tokyo", True).wait() == 0
    warnings = (cluster.root / "own/warnings").read_text()
    assert re.findall(r"line (\d+) of settings has no effect", warnings) == ["3"], warnings
    assert cluster.shell("env -0 > variables", "tokyo", False).wait() == 0
    variables = dict(pair.split("=", 1) for pair in (machine / "variables").read_text().split("\0")[:-1])
    for line, value in SETTINGS.items():
        assert variables[line.split("=")[0].strip()] == value, line
    assert not (machine / "ran").exists()

    # The installed token only reads. Another one replaces it, but two options contradict each other.
    (machine / "one.json").write_text('{"id": 1}')
    script = f"""
        if crdt-host import one.json; then exit 1; fi
        CRDT_HOST_TOKEN={cluster.token("app")} crdt-host import one.json
        crdt-host status --token other --token-file one.json 2>&1 | grep 'both set'
    """
    assert cluster.shell(script, "tokyo", False).wait() == 0


def check_restarts():
    """By default, systemd gives up after five starts in ten seconds."""
    [pause] = re.findall(r"^RestartSec=(\d+)$", UNIT, re.MULTILINE)
    assert 5 * int(pause) > 10


def check_new_cluster(cluster):
    """Three empty hosts become ready. Afterwards, not even the first one takes itself for a new cluster."""
    cluster.follow("Prepare")
    cluster.follow("Start")
    for name in HOSTS:
        assert cluster.shell("systemctl stop crdt-host; rm -r /var/lib/crdt-host", name, False).wait() == 0
    # A host that lists only itself would be ready after five seconds.
    script = """
        systemctl start crdt-host
        until crdt-host status 2>/dev/null | grep -q ready; do sleep 1; done
        sleep 7
        ! crdt-host status
    """
    assert cluster.shell(script, "tokyo", False).wait() == 0, "an empty host is ready without a peer"


def check(cluster):
    cluster.follow("Prepare")
    run_single_host(cluster)
    cluster.follow("From one host to three")
    cluster.follow("Start")
    assert count_commands("Prepare") + count_commands("Start") <= 12
    cluster.follow("Commands on a host")
    cluster.start_nginx()
    until("all links", lambda: all(cluster.status(name)["connections"]["open"] == 2 for name in HOSTS))
    cluster.follow("nginx")
    check_growth(cluster)
    check_proxy(cluster)
    check_files(cluster)
    assert cluster.ask("tokyo", "/documents/shop", "app", "PUT", json.dumps(SHOP)).status == 200
    cluster.follow("Back up")
    assert cluster.ask("tokyo", "/documents/shop", "app", "PUT", '{"items": []}').status == 200
    check_drill(cluster)
    cluster.follow("Recover documents")
    assert json.load(cluster.ask("tokyo", "/documents/shop", "app")) == {"items": []}, "the plan has written"
    assert cluster.ask("tokyo", "/documents/after-the-backup", "app", "PUT", "1").status == 200
    cluster.follow("Restore")
    assert cluster.has_garden()
    assert json.load(cluster.ask("lima", "/documents", "app")) == ["boards/42", "event", "later", "shop"]
    until("all links", lambda: all(cluster.status(name)["connections"]["open"] == 2 for name in HOSTS))

    cluster.follow("Certificates")
    cluster.follow("Commands on a host")
    until("all links", lambda: all(cluster.status(name)["connections"]["open"] == 2 for name in HOSTS))
    cluster.follow("Your own authority")
    cluster.follow("Retire a member")
    cluster.running.remove("lima")
    refusal = cluster.ask("lima", "/documents/later", "app", "PUT", "8")
    assert (refusal.status, json.load(refusal)["reason"]) == (503, "unreachable")
    until("the removal", lambda: [member["name"] for member in cluster.status("oslo")["members"]] == ["tokyo"])
    ends = cluster.status("oslo")["certificate_ends"]
    cluster.follow("Renew certificates")
    until("the new certificate", lambda: cluster.status("oslo")["certificate_ends"] > ends)
    cluster.follow("Stop and upgrade")
    assert cluster.has_garden() and cluster.status("oslo")["revoked"] == ["lima"]
    # crdt-examples/servers/tests/programs/metrics.rs tests the recipe for a Rust program, which has two blocks.
    recipe = set(re.findall(r"```(?:toml|rust)\n(.*?)```", GUIDE, re.DOTALL))
    assert len(recipe) == 2, "a new block for Rust needs a test"
    all_blocks = set(re.findall(r"```\w+\n(.*?)```", GUIDE, re.DOTALL))
    assert blocks.used | recipe == all_blocks, "a block of the guide did not run"


def main():
    # The limit only ends a run that has failed.
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("the guide did not finish in five minutes"))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    signal.alarm(300)
    check_restarts()
    for story in (check_settings, check_new_cluster, check):
        with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as cleanup:
            try:
                story(Cluster(Path(root), Path(sys.argv[1]).resolve(), cleanup))
            except BaseException:
                for log in Path(root).glob("*/log"):
                    print(f"== {log}\n{log.read_text()}", file=sys.stderr)
                raise
    print("three hosts behind nginx followed the guide")


main()
