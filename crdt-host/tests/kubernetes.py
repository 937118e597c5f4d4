"""Runs docs/running/kubernetes.md in network namespaces: `python3 crdt-host/tests/kubernetes.py PROGRAM`.

It needs root, ip and dnsmasq. Exit status 77 means that this machine gives no namespaces.
"""

import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from launcher import until
from pods import Cluster

REPOSITORY = Path(__file__).resolve().parents[2]
GUIDE = (REPOSITORY / "docs/running/kubernetes.md").read_text()
# All processes, links and mounts end with the first process of these namespaces.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child"]


class Story:
    def __init__(self, folder, program):
        self.cluster = Cluster(folder, program)
        self.own = folder / "own"
        self.own.mkdir()
        (self.own / "crdt-host").symlink_to(REPOSITORY / "crdt-host")
        self.documents = {}

    def follow(self, block):
        """Runs a block of the guide."""
        print(f"kubernetes: {block}", flush=True)
        script = f"PATH={self.cluster.folder}/bin:$PATH\n"
        for line in re.search(f"```sh {block}\n(.*?)```", GUIDE, re.S)[1].splitlines():
            if line.startswith("kubectl "):
                subprocess.run(["sh", "-ec", script], cwd=self.own, check=True)
                script = ""
                self.cluster.kubectl(shlex.split(line)[1:], self.own)
            else:
                script += line + "\n"
        assert not script

    def request(self, pod, method, path, value=None, more=None):
        token = (self.own / "secrets/app.token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", **(more or {})}
        status, body = pod.request(method, path, value and json.dumps(value), headers)
        return status, json.loads(body)

    def write(self, pod, copies):
        name, value = f"notes/{len(self.documents):02}", {"from": pod.address}
        status, answer = self.request(pod, "PUT", f"/documents/{name}?copies={copies}", value)
        assert status == 200 and answer["copies"] >= copies, answer
        self.documents[name] = value

    def has_all(self, pod):
        return self.request(pod, "GET", "/documents?prefix=notes/") == (200, list(self.documents)) and all(
            self.request(pod, "GET", f"/documents/{name}") == (200, value) for name, value in self.documents.items()
        )

    def write_and_read_everywhere(self):
        assert len(self.cluster.pods) == 3
        for pod in self.cluster.pods.values():
            self.write(pod, copies=1)
        until("all documents on all hosts", lambda: all(map(self.has_all, self.cluster.pods.values())))

    def first_start(self):
        def waits_for_a_peer(pod):
            if len(self.cluster.pods) == 1:
                until("the startup probe", lambda: pod.probe("startup") == 200)
                # The other names have no address yet. A host that lists only itself would be ready after five seconds.
                time.sleep(6)
                assert (pod.probe("liveness"), pod.probe("readiness")) == (200, 503)

        self.cluster.on_start = waits_for_a_peer
        self.follow("start")
        self.cluster.on_start = lambda pod: None
        assert "ca.key" not in self.cluster.secrets["crdt-host-certs"]
        (budget,) = self.cluster.all("PodDisruptionBudget")
        for pod in self.cluster.pods.values():
            assert budget["spec"]["selector"]["matchLabels"].items() <= pod.labels.items()
            assert pod.request("GET", "/documents")[0] == 401
        self.write_and_read_everywhere()

    def rolling_restart(self):
        def others_continue(pod):
            until("the end of the readiness", lambda: pod.probe("readiness") != 200)
            self.write(next(iter(self.cluster.pods.values())), copies=1)

        addresses = {pod.address for pod in self.cluster.pods.values()}
        self.cluster.on_stop = others_continue
        self.follow("restart")
        self.cluster.on_stop = lambda pod: None
        assert addresses.isdisjoint(pod.address for pod in self.cluster.pods.values())
        self.write_and_read_everywhere()

    def new_volume(self):
        marker = self.cluster.claims["data-crdt-host-1"] / "marker"
        marker.touch()
        self.follow("replace")
        assert not marker.exists()
        assert self.has_all(self.cluster.pods["crdt-host-1"]), "a ready host has all documents"
        self.write_and_read_everywhere()

    def backup_and_restore(self):
        backups = self.cluster.claims["crdt-host-backups"]
        ages = {"crdt-20000101T000000Z.redb": 15, "crdt-20000103T000000Z.redb": 13, ".backup-7.part": 1}
        for name, days in ages.items():
            (backups / name).touch()
            os.utime(backups / name, (time.time() - days * 86400,) * 2)
        first, stock = self.cluster.pods["crdt-host-0"], {"crdt-kinds": '{"/seats": "stock"}'}
        assert self.request(first, "PUT", "/documents/event?copies=2", {"seats": 9}, stock)[0] == 200
        self.cluster.stop(["crdt-host-2"])
        self.follow("backup")
        *old, lacking = sorted(backups.iterdir())
        assert len(old) == 2 and lacking.stat().st_size > 0, "a backup beside a silent member replaces no old one"
        lacking.unlink()
        self.cluster.reconcile()
        self.cluster.wait_until_ready()
        self.follow("backup")
        kept, new = sorted(backups.iterdir())
        assert kept.name == "crdt-20000103T000000Z.redb" and new.stat().st_size > 0
        # The restore must lose this document.
        assert self.request(first, "PUT", "/documents/notes/late?copies=1", {"a": 1})[0] == 200
        self.follow("restore")
        assert all(map(self.has_all, self.cluster.pods.values())), "each ready host has the backup"
        sale = [{"op": "add", "at": "/seats", "amount": -9}]
        status, answer = self.request(self.cluster.pods["crdt-host-1"], "POST", "/documents/event", sale)
        assert status == 200, answer
        self.write_and_read_everywhere()

    def scale_out(self):
        """A new cluster has one pod. That pod keeps its list of peers until the other two are ready."""
        self.cluster.stop(list(self.cluster.pods))
        self.cluster.kubectl(["delete", "pvc", *(f"data-crdt-host-{number}" for number in range(3))], self.own)
        self.documents.clear()
        manifest = self.own / "crdt-host/kubernetes/hosts.yaml"
        single = re.sub(r",crdt-host-1\..*", "", manifest.read_text()).replace("replicas: 3", "replicas: 1")
        (self.own / "single.yaml").write_text(single)
        for file in ["single.yaml", str(manifest)]:
            self.cluster.kubectl(["apply", "-f", file], self.own)
            self.cluster.wait_until_ready()
            assert all(map(self.has_all, self.cluster.pods.values())), "a ready host has all documents"
            self.write(self.cluster.pods["crdt-host-0"], copies=0)
        self.cluster.kubectl(["rollout", "restart", "statefulset/crdt-host"], self.own)
        self.write_and_read_everywhere()


def run(folder, program):
    os.umask(0o022)
    try:
        story = Story(folder, program)
        story.first_start()
        story.rolling_restart()
        story.new_volume()
        story.backup_and_restore()
        story.scale_out()
    except BaseException:
        for log in sorted(folder.glob("*.log")):
            print(f"--- {log.name}\n{log.read_text()[-3000:]}", file=sys.stderr)
        raise
    print("kubernetes: passed")


def main():
    if sys.argv[1] == "--inside":
        assert os.getpid() == 1, "the test changes mounts and links, so it needs its own namespaces"
        return run(Path(sys.argv[2]), sys.argv[3])
    probe = "mount -t tmpfs tmpfs /run && ip netns add pod && ip link add type bridge && ip link add type veth"
    tried = subprocess.run(["env", *UNSHARE, "sh", "-c", probe], capture_output=True, text=True)
    if tried.returncode != 0:
        print(f"there are no network namespaces: {' '.join(tried.stderr.split())}", file=sys.stderr)
        return 77
    with tempfile.TemporaryDirectory() as folder:
        return subprocess.run([*UNSHARE, sys.executable, "-B", __file__, "--inside", folder, sys.argv[1]]).returncode


if __name__ == "__main__":
    sys.exit(main())
