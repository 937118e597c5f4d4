//! The network faults that the test injects.

use std::fmt;
use std::net::Ipv4Addr;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::cluster::{LIMIT, LONDON, OSAKA, Stage, TOKYO};
use super::topology::address;

/// Longer than the idle timeout of a connection.
const LONG: Duration = Duration::from_millis(2_500);
/// Shorter than the idle timeout.
const SHORT: Duration = Duration::from_millis(500);

/// One network fault.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    /// The description for people.
    pub(crate) what: &'static str,
    /// Additional bytes in each update.
    pub(crate) ballast: usize,
    /// Injects the fault, checks its effect and the behaviour during it, and removes it.
    pub(crate) play: fn(&mut Stage) -> Result<(), String>,
}

/// All scenarios, in the order of the report.
pub(crate) const SCENARIOS: &[Scenario] = &[
    Scenario::new("cut", "the line between the sites is cut, and mended", cut),
    Scenario::new("flapping", "the line comes and goes, twenty times", flapping),
    Scenario::new("unplugged", "one host's own interface goes down, and up again", unplugged),
    Scenario::new("one-way", "packets of london to tokyo vanish, the others arrive", one_way),
    Scenario::new("no-route", "tokyo and london have no route to each other", no_route),
    Scenario { ballast: 3_000, ..Scenario::new("narrow", "the line fails over to a narrower one", narrow) },
    Scenario::new("renumbered", "london gets another address", renumbered),
    Scenario::new("swapped", "osaka and london swap their addresses, and swap back", swapped),
    Scenario::new("paused", "london's process stands still", paused),
    Scenario::new("moved", "london is killed while cut off, and starts on another address", moved),
];

impl Scenario {
    const fn new(name: &'static str, what: &'static str, play: fn(&mut Stage) -> Result<(), String>) -> Self {
        Self { name, what, ballast: 0, play }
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
fn cut(stage: &mut Stage) -> Result<(), String> {
    stage.network.line(false)?;
    stage.does_not_pass(TOKYO, LONDON)?;
    stage.does_not_pass(LONDON, TOKYO)?;
    stage.passes(OSAKA, TOKYO)?;
    sleep(LONG);
    stage.network.line(true)
}

fn flapping(stage: &mut Stage) -> Result<(), String> {
    for _ in 0..20 {
        stage.network.line(false)?;
        sleep(Duration::from_millis(80));
        stage.network.line(true)?;
        sleep(Duration::from_millis(80));
    }
    Ok(())
}

/// Every packet of the host fails at once with an error.
fn unplugged(stage: &mut Stage) -> Result<(), String> {
    stage.network.host(LONDON).ip(&["link set eth0 down"])?;
    stage.does_not_pass(TOKYO, LONDON)?;
    stage.does_not_pass(LONDON, TOKYO)?;
    sleep(LONG);
    stage.network.host(LONDON).ip(&["link set eth0 up"])
}

/// London sends its packets for tokyo to a MAC address that does not exist.
fn one_way(stage: &mut Stage) -> Result<(), String> {
    let london = stage.network.host(LONDON);
    let tokyo = address(TOKYO);
    london.ip(&[&format!("neigh replace {tokyo} lladdr 02:00:00:00:00:01 nud permanent dev eth0")])?;
    others_pass_on(stage)?;
    stage.network.host(LONDON).ip(&[&format!("neigh del {tokyo} dev eth0")])
}

/// Each of the two hosts gets local routing errors.
fn no_route(stage: &mut Stage) -> Result<(), String> {
    route(stage, "add")?;
    others_pass_on(stage)?;
    route(stage, "del")
}

fn route(stage: &Stage, what: &str) -> Result<(), String> {
    let there = address(LONDON);
    let back = address(TOKYO);
    stage.network.host(TOKYO).ip(&[&format!("route {what} unreachable {there}")])?;
    stage.network.host(LONDON).ip(&[&format!("route {what} blackhole {back}")])
}

/// Tokyo and london lose their link. Osaka forwards updates between them.
fn others_pass_on(stage: &mut Stage) -> Result<(), String> {
    stage.passes(TOKYO, LONDON)?;
    stage.passes(LONDON, TOKYO)?;
    for node in [TOKYO, LONDON] {
        stage.until(node, "linked to osaka alone", |view| view.links == 1)?;
    }
    stage.passes(TOKYO, LONDON)?;
    stage.passes(LONDON, TOKYO)
}

/// Creates a path MTU black hole. A surviving connection keeps sending packets of the old size, which are dropped
/// silently.
fn narrow(stage: &mut Stage) -> Result<(), String> {
    stage.network.line(false)?;
    sleep(SHORT);
    stage.network.narrow(1280)?;
    stage.network.line(true)?;
    let begun = Instant::now();
    while stage.network.swallowed()? == 0 {
        if begun.elapsed() > LIMIT {
            return Err("no packet was too long".to_owned());
        }
        sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Connections that london dialled move to the new address. Connections to its old address cannot.
fn renumbered(stage: &mut Stage) -> Result<(), String> {
    let old = address(LONDON);
    let london = stage.network.host(LONDON);
    london.ip(&[&format!("addr del {old}/24 dev eth0"), "addr add 10.0.0.13/24 dev eth0"])
}

/// A node that dials one host reaches the other, and both reach themselves.
fn swapped(stage: &mut Stage) -> Result<(), String> {
    renumber(stage, [address(OSAKA), address(LONDON)], [address(LONDON), address(OSAKA)])?;
    stage.until(TOKYO, "linked to both others", |view| view.links == 2)?;
    stage.passes(OSAKA, LONDON)?;
    stage.passes(LONDON, OSAKA)?;
    sleep(LONG);
    renumber(stage, [address(LONDON), address(OSAKA)], [address(OSAKA), address(LONDON)])
}

/// Swaps the addresses of osaka and london, and clears the ARP caches of all hosts.
fn renumber(stage: &Stage, from: [Ipv4Addr; 2], to: [Ipv4Addr; 2]) -> Result<(), String> {
    let hosts = [stage.network.host(OSAKA), stage.network.host(LONDON)];
    for (host, old) in hosts.iter().zip(from) {
        host.ip(&[&format!("addr del {old}/24 dev eth0")])?;
    }
    for (host, new) in hosts.iter().zip(to) {
        host.ip(&[&format!("addr add {new}/24 dev eth0")])?;
    }
    for host in [TOKYO, OSAKA, LONDON] {
        stage.network.host(host).ip(&["neigh flush dev eth0"])?;
    }
    Ok(())
}

/// The process that stops the node also resumes it, even if this test is killed.
fn paused(stage: &mut Stage) -> Result<(), String> {
    let london = stage.cluster.process(LONDON)?.id().to_string();
    let script = format!("kill -STOP {london}; sleep {}; kill -CONT {london}", LONG.as_secs_f64());
    let mut pause =
        Command::new("sh").args(["-c", &script]).spawn().map_err(|error| format!("sh: {error}"))?;
    let alone = check_without_london(stage);
    pause.wait().map_err(|error| error.to_string())?;
    alone
}

/// Checks that the other two nodes exchange writes, and that tokyo drops its link to london.
fn check_without_london(stage: &mut Stage) -> Result<(), String> {
    stage.passes(TOKYO, OSAKA)?;
    stage.passes(OSAKA, TOKYO)?;
    stage.until(TOKYO, "linked to osaka alone", |view| view.links == 1)
}

/// London's writes during the partition exist only in its local store.
fn moved(stage: &mut Stage) -> Result<(), String> {
    stage.network.line(false)?;
    stage.does_not_pass(LONDON, TOKYO)?;
    stage.cluster.kill(LONDON)?;
    renumbered(stage)?;
    stage.network.line(true)?;
    stage.start(LONDON)
}
