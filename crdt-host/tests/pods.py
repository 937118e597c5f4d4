"""A stand-in for Kubernetes: runs the containers of manifests in network namespaces, with dnsmasq for the Services.

It must run as root, in a network and a mount namespace of its own. That network has no route to any other.
"""

import http.client
import itertools
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
from pathlib import Path

import yaml
from launcher import until

GATEWAY = "10.244.0.1"
DOMAIN = "default.svc.cluster.local"
IMAGE = (Path(__file__).resolve().parents[1] / "Containerfile").read_text().split("\nFROM ")[-1]
IMAGE_VARIABLES = dict(word.split("=") for word in re.search(r"^ENV (.*)", IMAGE, re.M)[1].split())
ENTRYPOINT = yaml.safe_load(re.search(r"^ENTRYPOINT (.*)", IMAGE, re.M)[1])


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


class Pod:
    """One container, with a new address and a root that it cannot write."""

    numbers = itertools.count(2)

    def __init__(self, cluster, name, template, claims):
        self.name, self.spec = name, template["spec"]
        self.labels = template.get("metadata", {}).get("labels", {})
        (self.container,) = self.spec["containers"]
        number = next(self.numbers)
        self.address, self.network = f"10.244.0.{number}", f"pod{number}"
        shell(f"""
            ip netns add {self.network}
            ip link add {self.network} master pods up type veth peer name eth0 netns {self.network}
            ip -n {self.network} address add {self.address}/24 dev eth0
            ip -n {self.network} link set eth0 up
            ip -n {self.network} link set lo up
        """)
        root = cluster.folder / self.network
        script = self.mounts(cluster, root, claims)
        user = "{runAsUser}:{runAsGroup} --groups={fsGroup}".format(**self.spec["securityContext"])
        command = self.container.get("command", ENTRYPOINT) + self.container.get("args", [])
        variables = [f"{key}={value}" for key, value in self.variables().items()]
        self.entry = f"{script}exec chroot --userspec={user} {shlex.join([str(root), 'env', '-i', *variables])}"
        with (cluster.folder / f"{self.network}-{name}.log").open("w") as log:
            self.process = subprocess.Popen(self.inside(command), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def inside(self, command):
        """`ip netns exec` also makes a mount namespace, so only the pod has its mounts."""
        return ["ip", "netns", "exec", self.network, "sh", "-ec", f"{self.entry} {shlex.join(command)}"]

    def mounts(self, cluster, root, claims):
        """Makes the files of the root, and returns the commands that mount the system and the volumes."""
        (root / "etc").mkdir(parents=True)
        (root / "etc/resolv.conf").write_text(
            f"nameserver {GATEWAY}\nsearch {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5\n"
        )
        mounts = [(path, path, True) for path in ["/usr", "/bin", "/lib", "/lib64"] if os.path.exists(path)]
        mounts.append((cluster.folder / "bin", "/opt/bin", True))
        sources = dict(claims)
        for volume in self.spec["volumes"]:
            if "secret" in volume:
                sources[volume["name"]] = self.project(cluster, volume["secret"])
            else:
                sources[volume["name"]] = cluster.claims[volume["persistentVolumeClaim"]["claimName"]]
        for mount in self.container["volumeMounts"]:
            source = sources[mount["name"]]
            os.chown(source, 0, self.spec["securityContext"]["fsGroup"])
            source.chmod(0o2775)
            mounts.append((source, mount["mountPath"], mount.get("readOnly")))
        script = ""
        for source, path, is_read_only in mounts:
            target = root / path.lstrip("/")
            target.mkdir(parents=True)
            script += shlex.join(["mount", "--bind", "-r" if is_read_only else "-w", str(source), str(target)]) + "\n"
        return script

    def project(self, cluster, secret):
        """Writes a Secret as the kubelet does: its files belong to root, and are behind symbolic links."""
        folder = cluster.folder / f"{self.network}-{secret['secretName']}"
        (folder / "..data").mkdir(parents=True)
        for key, content in cluster.secrets[secret["secretName"]].items():
            file = folder / "..data" / key
            file.write_bytes(content)
            file.chmod(secret["defaultMode"])
            os.chown(file, 0, self.spec["securityContext"]["fsGroup"])
            (folder / key).symlink_to(f"..data/{key}")
        return folder

    def variables(self):
        variables = {"PATH": "/opt/bin:/usr/bin:/bin", **IMAGE_VARIABLES}
        for variable in self.container.get("env", []):
            if "value" in variable:
                variables[variable["name"]] = variable["value"]
            else:
                assert variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}
                variables[variable["name"]] = self.name
        return variables

    def port(self, name):
        return next(port["containerPort"] for port in self.container["ports"] if port["name"] == name)

    def request(self, method, path, body=None, headers=None, port="http"):
        connection = http.client.HTTPConnection(self.address, self.port(port), timeout=30)
        try:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            return answer.status, answer.read()
        finally:
            connection.close()

    def probe(self, kind):
        """Returns the status of a probe, or None if the port is closed."""
        assert self.process.poll() is None, f"{self.name} has ended"
        target = self.container[f"{kind}Probe"]["httpGet"]
        try:
            return self.request("GET", target["path"], None, {"User-Agent": "kube-probe/1"}, target["port"])[0]
        except ConnectionError:
            return None

    def is_ready(self):
        return all(self.probe(kind) == 200 for kind in ["startup", "liveness", "readiness"])

    def wait(self):
        assert self.process.wait(self.spec.get("terminationGracePeriodSeconds", 60)) == 0, f"{self.name} failed"
        shell(f"ip link delete {self.network}; ip netns delete {self.network}")


class Cluster:
    """The objects of one namespace, with one StatefulSet."""

    def __init__(self, folder, program):
        self.folder, self.objects, self.secrets, self.claims, self.pods, self.jobs = folder, {}, {}, {}, {}, {}
        self.replicas = 0
        # The test can watch each pod after its start, and after its SIGTERM.
        self.on_start = self.on_stop = lambda pod: None
        (folder / "bin").mkdir()
        shutil.copy(program, folder / "bin/crdt-host")
        (folder / "bin/crdt-host").chmod(0o755)
        shell(f"""
            mount -t tmpfs tmpfs /run
            ip link set lo up
            ip link add pods address 02:00:00:00:00:01 up type bridge
            ip address add {GATEWAY}/24 dev pods
        """)
        Path("/run/names").touch()
        options = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --addn-hosts=/run/names"
        self.dns_log = folder / "dns.txt"
        with self.dns_log.open("w") as log:
            self.dns = subprocess.Popen(["dnsmasq", *options.split()], stderr=log)
        until("the start of dnsmasq", self.dns_reads)

    def dns_reads(self):
        return self.dns_log.read_text().count("read /run/names")

    def all(self, kind):
        return [value for key, value in self.objects.items() if key[0] == kind]

    def publish(self):
        """Writes the DNS records. The name of a Service with a virtual address leads to its ready pods directly."""
        lines = []
        for service, pod in itertools.product(self.all("Service"), self.pods.values()):
            spec = service["spec"]
            if spec["selector"].items() <= pod.labels.items():
                assert all(port["port"] == pod.port(port["targetPort"]) for port in spec["ports"])
                if spec.get("publishNotReadyAddresses") or pod.is_ready():
                    lines.append(f"{pod.address} {service['metadata']['name']}.{DOMAIN}\n")
                    if spec.get("clusterIP") == "None":
                        lines.append(f"{pod.address} {pod.name}.{service['metadata']['name']}.{DOMAIN}\n")
        Path("/run/names").write_text("".join(lines))
        reads = self.dns_reads()
        self.dns.send_signal(signal.SIGHUP)
        until("new DNS records", lambda: self.dns_reads() > reads)

    def claim(self, name):
        if name not in self.claims:
            self.claims[name] = self.folder / name
            self.claims[name].mkdir()
        return self.claims[name]

    def apply(self, file):
        for value in yaml.safe_load_all(file.read_text()):
            kind, name = value["kind"], value["metadata"]["name"]
            self.objects[kind, name] = value
            if kind == "PersistentVolumeClaim":
                self.claim(name)
            elif kind == "StatefulSet":
                self.replicas = value["spec"]["replicas"]
            elif kind == "Job":
                self.start_job(name, value["spec"])

    def start_job(self, name, spec):
        self.publish()
        self.jobs[name] = Pod(self, name, spec["template"], {})

    def reconcile(self):
        """Starts and stops pods until the StatefulSet has its replicas."""
        (stateful,) = self.all("StatefulSet")
        spec = stateful["spec"]
        assert self.objects["Service", spec["serviceName"]]["spec"]["clusterIP"] == "None"
        names = [f"{stateful['metadata']['name']}-{number}" for number in range(self.replicas)]
        self.stop([name for name in self.pods if name not in names])
        for name in names:
            if name not in self.pods:
                volumes = [claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"]]
                claims = {volume: self.claim(f"{volume}-{name}") for volume in volumes}
                self.pods[name] = Pod(self, name, spec["template"], claims)
                self.publish()
                self.on_start(self.pods[name])
                if spec.get("podManagementPolicy") != "Parallel":
                    self.wait_until_ready()

    def stop(self, names):
        pods = [self.pods.pop(name) for name in names]
        for pod in pods:
            pod.process.terminate()
        for pod in pods:
            self.on_stop(pod)
        for pod in pods:
            pod.wait()
        self.publish()

    def wait_until_ready(self):
        until("ready pods", lambda: all(pod.is_ready() for pod in self.pods.values()))

    def kubectl(self, words, folder):
        """Runs one of the commands that the guide uses."""
        match words:
            case ["create", "secret", "generic", name, source, *rest]:
                assert (name in self.secrets) == ("replace" in rest)
                path = folder / source.removeprefix("--from-file=")
                files = path.iterdir() if path.is_dir() else [path]
                self.secrets[name] = {file.name: file.read_bytes() for file in files}
            case ["apply" | "create", "-f", *files]:
                for file in files[::2]:
                    self.apply(folder / file)
                self.reconcile()
            case ["rollout", "status", "statefulset/crdt-host"]:
                self.wait_until_ready()
            case ["rollout", "restart", "statefulset/crdt-host"]:
                for name in sorted(self.pods, reverse=True):
                    self.stop([name])
                    self.reconcile()
                    self.wait_until_ready()
            case ["scale", "statefulset/crdt-host", replicas]:
                self.replicas = int(replicas.removeprefix("--replicas="))
                self.reconcile()
            case ["delete", "pvc", *names]:
                for name in names:
                    if name != "--wait=false":
                        self.claims.pop(name).rename(self.folder / f"deleted-{time.monotonic_ns()}")
            case ["delete", "pod", name]:
                self.stop([name])
                self.reconcile()
            case ["create", "job", source, name]:
                cron = self.objects["CronJob", source.removeprefix("--from=cronjob/")]
                self.start_job(name, cron["spec"]["jobTemplate"]["spec"])
            case ["wait", "--for=condition=complete", _, job]:
                self.jobs[job.removeprefix("job/")].wait()
            case ["exec", "-i", name, "--", *command, "<", file]:
                subprocess.run(self.pods[name].inside(command), input=(folder / file).read_bytes(), check=True)
            case ["delete", "job", name]:
                del self.jobs[name]
            case _:
                raise AssertionError(f"no stand-in for kubectl {words}")
