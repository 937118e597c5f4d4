"""Two hosts, or three with nginx in front, of which `tokyo` can be stopped, frozen or cut off."""

import json
import os
import re
import select
import shutil
import signal
import socket
import subprocess
import threading

from rig import NAMES, ROOT, Host, launcher, until

LOOPBACK = launcher.LOOPBACK
OUTAGES = ["stopped", "frozen", "cut"]


class Network:
    """Carries the packets between the hosts. Like a firewall, it drops those of `blocked` without a notice."""

    def __init__(self, ports):
        self.ports, self.blocked = ports, None
        self.carrying = threading.Lock()
        self.sockets = {name: socket.socket(type=socket.SOCK_DGRAM) for name in ports}
        for public in self.sockets.values():
            public.bind((LOOPBACK, 0))
        threading.Thread(target=self.carry, daemon=True).start()

    def address(self, name):
        return f"{LOOPBACK}:{self.sockets[name].getsockname()[1]}"

    def carry(self):
        senders = {port: name for name, port in self.ports.items()}
        receivers = {public: name for name, public in self.sockets.items()}
        while True:
            for public in select.select(receivers, [], [])[0]:
                with self.carrying:
                    packet, (_, port) = public.recvfrom(65536)
                    if port in senders and self.blocked not in (senders[port], receivers[public]):
                        self.sockets[senders[port]].sendto(packet, (LOOPBACK, self.ports[receivers[public]]))

    def unblock(self):
        """Drops the queued packets of the blocked host first. One of them could repeat all its lost writes."""
        until(lambda: not select.select(self.sockets.values(), [], [], 0)[0])
        with self.carrying:
            self.blocked = None


class Cluster:
    """Each host alone holds the prefix with its name. All programs end with `cleanup`."""

    def __init__(self, program, folder, outage, cleanup, count=3):
        self.program, self.folder, self.outage, self.cleanup = program, folder, outage, cleanup
        self.names = NAMES[:count]
        ports = [launcher.reserve_port() for _ in range(7)]
        urls = [f"http://{LOOPBACK}:{port}" for port in ports]
        self.urls, self.proxies, self.balancer = urls[:count], urls[3:6], urls[6]
        self.ports = dict(zip(self.names, ports[:count], strict=True))
        self.network = Network(self.ports)
        self.command("certs", "--dir", "certs", *self.names).check_returncode()
        self.token = self.command("token", "--tokens", "tokens", "site", "*=write", "admin", "unlimited").stdout.strip()
        lines = [f"{name}/ = {name}\nhost {name} {url}\n" for name, url in zip(self.names, self.urls, strict=True)]
        (folder / "placement").write_text("".join(lines))
        self.tokyo, *self.others = map(self.start, self.names)
        self.oslo = self.others[0]
        if count == 3:
            self.lima = self.others[1]
            self.start_nginx(ports[3:6], ports[6])
        self.wait_for_links()

    def command(self, *arguments):
        return subprocess.run([self.program, *arguments], cwd=self.folder, capture_output=True, text=True)

    def spawn(self, *command):
        with (self.folder / "log").open("a") as log:
            return self.cleanup.enter_context(launcher.running(command, cwd=self.folder, stderr=log))

    def start(self, name):
        own = f"{LOOPBACK}:{self.ports[name]}"
        options = f"--name {name} --data {name} --certs certs --tokens tokens --placement placement"
        options += f" --http {own} --listen {own} --advertise {self.network.address(name)}"
        options += "".join(f" --peer {self.network.address(other)}" for other in self.names if other != name)
        return Host(self.spawn(self.program, *options.split()), self.token)

    def start_nginx(self, proxy_ports, balancer_port):
        """Starts the proxies of the cluster guide without TLS, and the load balancer of the shop."""
        guide = (ROOT / "docs/running/cluster.md").read_text()
        sites, proxy = re.search(r"```nginx\n(.*?)(server \{.*?)```", guide, re.DOTALL).groups()
        sites += (ROOT / "crdt-examples/shop/nginx.conf").read_text().replace(":8000", f":{balancer_port}")
        for (name, port), public in zip(self.ports.items(), proxy_ports, strict=True):
            sites = sites.replace(f"{name}.internal:8080", f"{LOOPBACK}:{port}")
            plain = re.sub(r"ssl_cert.*", "", proxy).replace("443 ssl http2", f"{LOOPBACK}:{public}")
            sites += plain.replace(":8080", f":{port}")
        kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        paths = "".join(f"{kind}_temp_path {self.folder};" for kind in kinds)
        head = f"daemon off; master_process off; pid {self.folder}/nginx.pid; events {{}}"
        (self.folder / "nginx.conf").write_text(f"{head} http {{ access_log off; {paths}\n{sites}}}")
        self.spawn(shutil.which("nginx") or "/usr/sbin/nginx", "-e", "stderr", "-c", self.folder / "nginx.conf")
        until((self.folder / "nginx.pid").exists)

    def ask_all(self, host):
        """Returns the status, the reason and the absent members of a read that needs all hosts."""
        status, text = host.request("GET", "/documents/none", headers={"crdt-after": "all"})
        body = json.loads(text)
        return [status, body.get("reason"), body.get("members")]

    def wait_for_links(self):
        until(lambda: all(self.ask_all(host)[0] == 404 for host in (self.tokyo, *self.others)))

    def begin_outage(self):
        """Returns when all running hosts have noticed it."""
        if self.outage == "cut":
            self.network.blocked = "tokyo"
            until(lambda: self.ask_all(self.tokyo)[2] == sorted(self.names[1:]))
        else:
            self.tokyo.process.send_signal(signal.SIGSTOP if self.outage == "frozen" else signal.SIGKILL)
            # The process can still send packets until the signal has stopped all its threads.
            os.waitid(os.P_PID, self.tokyo.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            self.network.unblock()
        until(lambda: all(self.ask_all(host)[1] == "away" for host in self.others))

    def end_outage(self):
        """Returns as soon as `tokyo` runs or has a link, and so before it has caught up."""
        if self.outage == "stopped":
            self.tokyo = self.start("tokyo")
        elif self.outage == "frozen":
            self.tokyo.process.send_signal(signal.SIGCONT)
        else:
            self.network.blocked = None
            until(lambda: self.tokyo.ask("GET", "/status")["connections"]["open"] > 0)
