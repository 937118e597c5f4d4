//! Hosts, bridges and cables, made with `ip`.

use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

/// Two sites, `west` and `east`, with one bridge each and a link between them. The last host is at the east site, the
/// others are at the west site. Interface names include a number, so several networks can coexist.
pub(crate) struct Network {
    number: usize,
    hosts: Vec<Host>,
}

/// A network namespace with one interface, `eth0`.
pub(crate) struct Host {
    /// The process that keeps the namespace alive: `cat` on a pipe. It exits when this value is dropped or the test
    /// exits.
    process: Child,
}

impl Network {
    /// Creates a network with this many hosts. [`address`] gives their addresses.
    pub(crate) fn new(number: usize, hosts: usize) -> Result<Self, String> {
        let mut network = Self { number, hosts: Vec::new() };
        let [west, east, left, right] =
            ["west", "east", "left", "right"].map(|name| network.interface_name(name));
        let mut lines = vec![
            format!("link add {west} type bridge"),
            format!("link add {east} type bridge"),
            format!("link add {left} type veth peer name {right}"),
            format!("link set {left} master {west}"),
            format!("link set {right} master {east}"),
        ];
        lines.extend([&west, &east, &left, &right].map(|it| format!("link set {it} up")));
        ip(&[], &lines)?;
        for host in 0..hosts {
            network.add(if host + 1 == hosts { &east } else { &west })?;
        }
        Ok(network)
    }

    /// Adds a host with one cable to this bridge.
    fn add(&mut self, bridge: &str) -> Result<(), String> {
        let number = self.hosts.len();
        let host = Host::new()?;
        let wire = self.interface_name(&format!("h{number}"));
        let keeper = host.process.id();
        ip(
            &[],
            &[
                format!("link add {wire} type veth peer name eth0 netns {keeper}"),
                format!("link set {wire} master {bridge}"),
                format!("link set {wire} up"),
            ],
        )?;
        host.ip(&[
            "link set lo up",
            // A real network card sends separate packets. Without this setting, the kernel would pass many of
            // them as one.
            "link set eth0 gso_max_segs 1",
            &format!("addr add {}/24 dev eth0", address(number)),
            "link set eth0 up",
        ])?;
        self.hosts.push(host);
        Ok(())
    }

    pub(crate) fn host(&self, number: usize) -> &Host {
        &self.hosts[number]
    }

    /// Takes the link between the sites up or down. The hosts see no change on their own interfaces.
    pub(crate) fn set_site_link(&self, up: bool) -> Result<(), String> {
        ip(&[], &[format!("link set {} {}", self.interface_name("left"), if up { "up" } else { "down" })])
            .map(drop)
    }

    /// Sets the MTU of the link between the sites, which then drops longer packets.
    pub(crate) fn set_mtu(&self, mtu: u32) -> Result<(), String> {
        ip(&[], &[format!("link set {} mtu {mtu}", self.interface_name("right"))]).map(drop)
    }

    /// Returns the number of eastbound packets that the link between the sites dropped.
    pub(crate) fn dropped_packets(&self) -> Result<u64, String> {
        let shown = ip(&[], &[format!("link show {}", self.interface_name("right"))])?;
        let mut lines = shown.lines().skip_while(|line| !line.trim_start().starts_with("RX:"));
        let names = lines.next().unwrap_or_default();
        let counts = lines.next().unwrap_or_default();
        let mut counts = names.split_whitespace().skip(1).zip(counts.split_whitespace());
        let dropped = counts.find(|(name, _)| *name == "dropped").and_then(|(_, count)| count.parse().ok());
        dropped.ok_or_else(|| format!("how many packets were dropped? {shown}"))
    }

    fn interface_name(&self, name: &str) -> String {
        format!("n{}-{name}", self.number)
    }
}

impl Host {
    fn new() -> Result<Self, String> {
        let mut command = Command::new("unshare");
        command.args(["--net", "cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let keeper = command.spawn().map_err(|error| format!("unshare: {error}"))?;
        let mut host = Self { process: keeper };
        // When the process repeats its input, it has become `cat` and is in its namespace.
        let stdin = host.process.stdin.as_mut();
        let stdout = host.process.stdout.as_mut();
        let stdin = stdin.expect("the input is piped");
        let stdout = stdout.expect("the output is piped");
        let echo = stdin.write_all(b"\n").and_then(|()| stdout.read_exact(&mut [0]));
        echo.map_err(|error| format!("there is no namespace for a host: {error}"))?;
        Ok(host)
    }

    /// Runs lines of `ip` on this host.
    pub(crate) fn ip(&self, lines: &[&str]) -> Result<(), String> {
        let lines: Vec<String> = lines.iter().map(|line| (*line).to_owned()).collect();
        ip(&self.command_prefix(), &lines).map(drop)
    }

    /// Returns the start of a command line that runs on this host.
    pub(crate) fn command_prefix(&self) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net=/proc/{}/ns/net", self.process.id())]
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The process can have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the address of a host, unless a scenario changes it.
pub(crate) fn address(host: usize) -> Ipv4Addr {
    let last = u8::try_from(host + 1).expect("there are few hosts");
    Ipv4Addr::new(10, 0, 0, last)
}

/// Runs a batch of `ip` commands and returns the output. A non-empty `prefix` is a wrapper command that runs `ip`.
fn ip(prefix: &[String], lines: &[String]) -> Result<String, String> {
    let words: Vec<&str> =
        prefix.iter().map(String::as_str).chain(["ip", "-statistics", "-batch", "-"]).collect();
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let failed = |error| format!("{}: {error}", words[0]);
    let mut child = command.spawn().map_err(failed)?;
    let mut input = child.stdin.take().expect("the input is piped");
    // The command can end before it has read everything. Then its output gives the reason.
    let _ = writeln!(input, "{}", lines.join("\n"));
    drop(input);
    let output = child.wait_with_output().map_err(failed)?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!("ip {}: {}", lines.join("; "), String::from_utf8_lossy(&output.stderr).trim()))
    }
}
