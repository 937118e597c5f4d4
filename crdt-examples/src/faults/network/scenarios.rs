//! The network faults that the test injects.

use std::fmt;
use std::net::Ipv4Addr;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::cluster::{LONDON, OSAKA, TIMEOUT, TOKYO, Testbed};
use super::topology::address;

/// Longer than the idle timeout of a connection.
const LONG_OUTAGE: Duration = Duration::from_millis(2_500);
/// Shorter than the idle timeout.
const SHORT_OUTAGE: Duration = Duration::from_millis(500);

/// One network fault.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    /// The description for people.
    pub(crate) description: &'static str,
    /// Additional bytes in each update.
    pub(crate) ballast: usize,
    /// Injects the fault, checks its effect and the behaviour during it, and removes it.
    pub(crate) run: fn(&mut Testbed) -> Result<(), String>,
}

/// All scenarios, in the order of the report.
pub(crate) const SCENARIOS: &[Scenario] = &[
    Scenario::new("cut", "the line between the sites is cut, and mended", partition),
    Scenario::new("flapping", "the line comes and goes, twenty times", flapping),
    Scenario::new("unplugged", "one host's own interface goes down, and up again", unplugged),
    Scenario::new("one-way", "packets of london to tokyo vanish, the others arrive", one_way),
    Scenario::new("no-route", "tokyo and london have no route to each other", no_route),
    Scenario {
        ballast: 3_000,
        ..Scenario::new("narrow", "the line fails over to a narrower one", reduced_mtu)
    },
    Scenario::new("renumbered", "london gets another address", renumbered),
    Scenario::new("swapped", "osaka and london swap their addresses, and swap back", swapped),
    Scenario::new("paused", "london's process stands still", paused),
    Scenario::new("moved", "london is killed while cut off, and starts on another address", moved),
];

impl Scenario {
    const fn new(
        name: &'static str,
        what: &'static str,
        play: fn(&mut Testbed) -> Result<(), String>,
    ) -> Self {
        Self { name, description: what, ballast: 0, run: play }
    }
}

impl fmt::Debug for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Scenario {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

/// Partitions the sites. Packets are dropped silently, so the hosts get no error.
fn partition(testbed: &mut Testbed) -> Result<(), String> {
    testbed.network.set_site_link(false)?;
    testbed.check_partitioned(TOKYO, LONDON)?;
    testbed.check_partitioned(LONDON, TOKYO)?;
    testbed.check_replicates(OSAKA, TOKYO)?;
    sleep(LONG_OUTAGE);
    testbed.network.set_site_link(true)
}

fn flapping(testbed: &mut Testbed) -> Result<(), String> {
    for _ in 0..20 {
        testbed.network.set_site_link(false)?;
        sleep(Duration::from_millis(80));
        testbed.network.set_site_link(true)?;
        sleep(Duration::from_millis(80));
    }
    Ok(())
}

/// Every packet of the host fails at once with an error.
fn unplugged(testbed: &mut Testbed) -> Result<(), String> {
    testbed.network.host(LONDON).ip(&["link set eth0 down"])?;
    testbed.check_partitioned(TOKYO, LONDON)?;
    testbed.check_partitioned(LONDON, TOKYO)?;
    sleep(LONG_OUTAGE);
    testbed.network.host(LONDON).ip(&["link set eth0 up"])
}

/// London sends its packets for tokyo to a MAC address that does not exist.
fn one_way(testbed: &mut Testbed) -> Result<(), String> {
    let london = testbed.network.host(LONDON);
    let tokyo = address(TOKYO);
    london.ip(&[&format!("neigh replace {tokyo} lladdr 02:00:00:00:00:01 nud permanent dev eth0")])?;
    check_forwarding(testbed)?;
    testbed.network.host(LONDON).ip(&[&format!("neigh del {tokyo} dev eth0")])
}

/// Each of the two hosts gets local routing errors.
fn no_route(testbed: &mut Testbed) -> Result<(), String> {
    route(testbed, "add")?;
    check_forwarding(testbed)?;
    route(testbed, "del")
}

fn route(testbed: &Testbed, action: &str) -> Result<(), String> {
    let there = address(LONDON);
    let back = address(TOKYO);
    testbed.network.host(TOKYO).ip(&[&format!("route {action} unreachable {there}")])?;
    testbed.network.host(LONDON).ip(&[&format!("route {action} blackhole {back}")])
}

/// Tokyo and london lose their link. Osaka forwards updates between them.
fn check_forwarding(testbed: &mut Testbed) -> Result<(), String> {
    testbed.check_replicates(TOKYO, LONDON)?;
    testbed.check_replicates(LONDON, TOKYO)?;
    for node in [TOKYO, LONDON] {
        testbed.wait_until(node, "linked to osaka alone", |view| view.links == 1)?;
    }
    testbed.check_replicates(TOKYO, LONDON)?;
    testbed.check_replicates(LONDON, TOKYO)
}

/// Creates a path MTU black hole. A surviving connection keeps sending packets of the old size, which are dropped
/// silently.
fn reduced_mtu(testbed: &mut Testbed) -> Result<(), String> {
    testbed.network.set_site_link(false)?;
    sleep(SHORT_OUTAGE);
    testbed.network.set_mtu(1280)?;
    testbed.network.set_site_link(true)?;
    let started_at = Instant::now();
    while testbed.network.dropped_packets()? == 0 {
        if started_at.elapsed() > TIMEOUT {
            return Err("no packet was too long".to_owned());
        }
        sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Connections that london dialled move to the new address. Connections to its old address cannot.
fn renumbered(testbed: &mut Testbed) -> Result<(), String> {
    let old = address(LONDON);
    let london = testbed.network.host(LONDON);
    london.ip(&[&format!("addr del {old}/24 dev eth0"), "addr add 10.0.0.13/24 dev eth0"])
}

/// A node that dials one host reaches the other, and both reach themselves.
fn swapped(testbed: &mut Testbed) -> Result<(), String> {
    renumber(testbed, [address(OSAKA), address(LONDON)], [address(LONDON), address(OSAKA)])?;
    testbed.wait_until(TOKYO, "linked to both others", |view| view.links == 2)?;
    testbed.check_replicates(OSAKA, LONDON)?;
    testbed.check_replicates(LONDON, OSAKA)?;
    sleep(LONG_OUTAGE);
    renumber(testbed, [address(LONDON), address(OSAKA)], [address(OSAKA), address(LONDON)])
}

/// Swaps the addresses of osaka and london, and clears the ARP caches of all hosts.
fn renumber(testbed: &Testbed, from: [Ipv4Addr; 2], to: [Ipv4Addr; 2]) -> Result<(), String> {
    let hosts = [testbed.network.host(OSAKA), testbed.network.host(LONDON)];
    for (host, old) in hosts.iter().zip(from) {
        host.ip(&[&format!("addr del {old}/24 dev eth0")])?;
    }
    for (host, new) in hosts.iter().zip(to) {
        host.ip(&[&format!("addr add {new}/24 dev eth0")])?;
    }
    for host in [TOKYO, OSAKA, LONDON] {
        testbed.network.host(host).ip(&["neigh flush dev eth0"])?;
    }
    Ok(())
}

/// The process that stops the node also resumes it, even if this test is killed.
fn paused(testbed: &mut Testbed) -> Result<(), String> {
    let london = testbed.cluster.process(LONDON)?.id().to_string();
    let script = format!("kill -STOP {london}; sleep {}; kill -CONT {london}", LONG_OUTAGE.as_secs_f64());
    let mut pause =
        Command::new("sh").args(["-c", &script]).spawn().map_err(|error| format!("sh: {error}"))?;
    let alone = check_without_london(testbed);
    pause.wait().map_err(|error| error.to_string())?;
    alone
}

/// Checks that the other two nodes exchange writes, and that tokyo drops its link to london.
fn check_without_london(testbed: &mut Testbed) -> Result<(), String> {
    testbed.check_replicates(TOKYO, OSAKA)?;
    testbed.check_replicates(OSAKA, TOKYO)?;
    testbed.wait_until(TOKYO, "linked to osaka alone", |view| view.links == 1)
}

/// London's writes during the partition exist only in its local store.
fn moved(testbed: &mut Testbed) -> Result<(), String> {
    testbed.network.set_site_link(false)?;
    testbed.check_partitioned(LONDON, TOKYO)?;
    testbed.cluster.kill(LONDON)?;
    renumbered(testbed)?;
    testbed.network.set_site_link(true)?;
    testbed.start(LONDON)
}
