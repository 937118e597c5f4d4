"""Makes the alerts of alerts.yml fire from real hosts: `python3 crdt-host/tests/alerts.py PATH/crdt-host`.

Each case reads /metrics before and after a fault. promtool gets these values as time series: ten calm minutes, and then
twenty with the fault. Counters continue at the measured rate. It needs Linux, promtool and faketime.
"""

import contextlib
import json
import os
import re
import resource
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import launcher
from launcher import running, until

PROGRAM = Path(sys.argv[1]).resolve()
RULES = Path(__file__).resolve().parents[1] / "alerts.yml"
CALM, FAULTY = 10, 20
# Only a defect causes this one. The tests of the program check that its series exists.
WITHOUT_CASE = {"ReplicasDiverged"}


class Host(launcher.Host):
    def __init__(self, name, *options, env=None, token=""):
        data = tempfile.mkdtemp(dir=FOLDER)
        command = [PROGRAM, "--name", name, "--certs", FOLDER, "--data", data, "--http", "127.0.0.1:0", *options]
        # The host inherits that Python ignores SIGXFSZ, so a file at its size limit is a failing disk.
        process = CLEANUP.enter_context(running(command, stderr=subprocess.DEVNULL, env=env, restore_signals=False))
        super().__init__(process, token)
        until("the first export", lambda: self.value("crdt_sync_store_healthy") == 1)

    def ask(self, method, path, value=None):
        return self.request(method, path, value)[1]

    def scrape(self):
        try:
            text = self.ask("GET", "/metrics")
        except OSError:
            return {'up{job="crdt-host"}': 0}
        samples = {series: float(value) for series, value in re.findall(r"^(\w+\{.*\}) (\S+)$", text, re.MULTILINE)}
        # The clock of promtool starts at zero.
        for series in samples:
            if "_timestamp_seconds" in series:
                samples[series] -= time.time()
        return samples | {'up{job="crdt-host"}': 1}

    def value(self, name):
        return max((value for series, value in self.scrape().items() if series.startswith(name + "{")), default=-1)

    def reaches(self, name, least):
        until(name, lambda: self.value(name) >= least)
        return self.scrape()


def pair(*options, env=None):
    tokyo = Host("tokyo", *options)
    oslo = Host("oslo", "--peer", tokyo.links, *options, env=env)
    tokyo.ask("PUT", "/documents/a?copies=1", 1)
    until("the copy", lambda: tokyo.value("crdt_sync_peer_lag_documents_max") == 0)
    return tokyo, oslo, tokyo.reaches("crdt_sync_connections", 1)


def stopped_host():
    host = Host("tokyo", "--stop-notice", "600")
    calm = host.scrape()
    host.process.terminate()
    until("the notice", lambda: host.ask("GET", "/ready").startswith("not ready"))
    yield ["HostNotReady"], calm, host.scrape()
    host.kill()
    yield ["HostDown"], calm, host.scrape()
    yield ["NoHosts"], calm, {}


def full_disk():
    host = Host("tokyo")
    calm = host.scrape()
    resource.prlimit(host.process.pid, resource.RLIMIT_FSIZE, (0, 0))
    for number in range(150):
        host.ask("PUT", "/documents/a?commit=gathered", number)
    until("the failure", lambda: host.value("crdt_sync_store_healthy") == 0)
    yield ["StoreFailing", "StoreBehind"], calm, host.reaches("crdt_sync_updates_not_durable", 150)


def old_backup():
    tokyo, oslo, _ = pair("--keep-tombstones", "1")
    calm = oslo.reaches("crdt_sync_ready", 1)
    backup, data = Path(FOLDER, "old.redb"), Path(FOLDER, "restored")
    subprocess.run([PROGRAM, "backup", "--url", oslo.url, backup], check=True, capture_output=True)
    tokyo.ask("DELETE", "/documents/a?copies=1")
    until("the purge", lambda: json.loads(tokyo.ask("POST", "/changes/absent", ["a"]))["unknown"])
    oslo.kill()
    subprocess.run([PROGRAM, "restore", "--data", data, backup], check=True, capture_output=True)
    oslo = Host("oslo", "--data", data, "--peer", tokyo.links, "--keep-tombstones", "1")
    yield ["StoreRefused"], calm, oslo.reaches("crdt_sync_store_refused", 1)


def old_certificate():
    calm = Host("tokyo").scrape()
    later = {series: value - 355 * 86400 * ("_timestamp_seconds" in series) for series, value in calm.items()}
    yield ["CertificateEnds"], calm, later


def dead_peer():
    tokyo, oslo, calm = pair("--idle-timeout", "2", "--keep-alive", "0.5", "--missed-after", "1")
    oslo.kill()
    tokyo.ask("PUT", "/documents/a", 2)
    tokyo.reaches("crdt_sync_members_missed", 1)
    yield ["MemberMissing", "PeerBehind"], calm, tokyo.reaches("crdt_sync_peer_lag_seconds_max", 5)


def two_clusters():
    tokyo, oslo, _ = pair()
    calm = tokyo.reaches("crdt_sync_members_here", 2) | oslo.reaches("crdt_sync_members_here", 2)
    yield ["ClusterSplit"], calm, Host("lima").scrape() | calm


def paused_peer():
    tokyo, oslo, calm = pair("--idle-timeout", "120")
    oslo.process.send_signal(signal.SIGSTOP)
    with contextlib.closing(tokyo.send("PUT", "/documents/a?copies=1", 2)) as connection:
        tokyo.reaches("crdt_sync_peer_lag_seconds_max", 1.5)
        oslo.process.send_signal(signal.SIGCONT)
        connection.getresponse().read()
    yield ["RequestsSlow"], calm, tokyo.scrape()


def lost_disk():
    tokyo, oslo, _ = pair("--idle-timeout", "2", "--keep-alive", "0.5")
    calm = oslo.scrape()
    oslo.headers["crdt-kinds"] = '{"/tea": "stock"}'
    oslo.ask("PUT", "/documents/b?copies=1", {"tea": 10})
    oslo.kill()
    yield ["StockStranded"], calm, Host("oslo", "--peer", tokyo.links).reaches("crdt_sync_stranded_units", 1)


def second_process():
    tokyo, _, calm = pair()
    Host("oslo", "--peer", tokyo.links)
    yield ["DuplicateName"], calm, tokyo.reaches("crdt_sync_duplicate_names_total", 1)


def fast_clock():
    library = subprocess.check_output(["faketime", "-m", "now", "printenv", "LD_PRELOAD"], text=True).strip()
    tokyo, oslo, calm = pair(env=os.environ | {"LD_PRELOAD": library, "FAKETIME": "+1h", "DONT_FAKE_MONOTONIC": "1"})
    oslo.ask("PUT", "/documents/a", 2)
    yield ["ClockAhead"], calm, tokyo.reaches("crdt_sync_drifts_total", 1)


def limits():
    host = Host("tokyo", "--max-documents", "1", "--max-update-bytes", "10000")
    calm = host.scrape()
    host.ask("PUT", "/documents/a", "x" * 9000)
    host.ask("PUT", "/documents/b", 1)
    alerts = ["ReplicationLimitNear", "ClientLimitNear", "RequestsFailing"]
    yield alerts, calm, host.reaches("crdt_sync_limit_use", 0.9)


def bad_keys():
    keys, tokens = Path(FOLDER, "keys.json"), Path(FOLDER, "tokens.txt")
    key = {"kty": "OKP", "crv": "Ed25519", "x": "WGZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmY"}
    keys.write_text(json.dumps({"keys": [key]}))
    token = subprocess.check_output([PROGRAM, "token", "--tokens", tokens, "prometheus", "operator"], text=True).strip()
    login = ["--jwt-keys", keys, "--jwt-issuer", "a", "--jwt-audience", "b"]
    host = Host("tokyo", "--tokens", tokens, *login, token=token)
    calm = host.scrape()
    keys.unlink()
    host.process.send_signal(signal.SIGHUP)
    yield ["LoginKeysFailing"], calm, host.reaches("crdt_host_jwt_keys_failing", 1)


def rule_test(alerts, calm, faulty):
    """Returns a test for promtool: no alert at first, and these ones later."""
    series = []
    for name in calm.keys() | faulty.keys():
        before, after = calm.get(name, 0), faulty.get(name)
        grows = re.search(r"(_total|_bucket|_not_durable|_lag_seconds_max)\{", name)
        later = "stale" if after is None else f"{after:f}+{max(after - before, 0) if grows else 0:f}x{FAULTY}"
        # A gauge of a new host must not count it during the calm minutes.
        earlier = f"_x{CALM + 1}" if name not in calm and not grows else f"{before:f}+0x{CALM}"
        series.append({"series": name, "values": f"{earlier} {later}"})
    checks = [{"expr": "ALERTS", "eval_time": f"{CALM}m", "exp_samples": []}]
    for alert in alerts:
        firing = f'count(ALERTS{{alertname="{alert}",alertstate="firing"}}) > bool 0'
        checks.append({"expr": firing, "eval_time": f"{CALM + FAULTY}m", "exp_samples": [{"labels": "{}", "value": 1}]})
    return {"name": " ".join(alerts), "interval": "1m", "input_series": series, "promql_expr_test": checks}


with tempfile.TemporaryDirectory() as FOLDER:
    subprocess.run([PROGRAM, "certs", "--dir", FOLDER, "tokyo", "oslo", "lima"], check=True, stdout=subprocess.DEVNULL)
    tests, fired = [], set()
    faults = (stopped_host, full_disk, old_certificate, dead_peer, paused_peer, second_process, fast_clock)
    for case in (*faults, old_backup, two_clusters, lost_disk, limits, bad_keys):
        with contextlib.ExitStack() as CLEANUP:
            for result in case():
                tests.append(rule_test(*result))
                fired.update(result[0])
    assert set(re.findall(r"alert: (\w+)", RULES.read_text())) == fired | WITHOUT_CASE, "each alert needs a case"
    file = Path(FOLDER, "tests.json")
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": tests}))
    subprocess.run(["promtool", "test", "rules", file], check=True)
    print(f"{len(fired)} alerts fired")
