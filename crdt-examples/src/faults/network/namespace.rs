//! A network namespace for the whole test. Everything in it ends with it.

use std::ffi::OsStr;
use std::fs;
use std::process::Command;

use super::args::OUTER_NAMESPACE_FLAG;
use super::scenarios::Scenario;

/// The file in which the kernel identifies the network namespace of a process.
const NAMESPACE_FILE: &str = "/proc/self/ns/net";
/// The most frequent command of the test. If it is not allowed, the test does not start.
const PROBE: &str = "ip link add probe type bridge && ip link add probe-a type veth peer name probe-b && \
    nsenter --net=/proc/self/ns/net ip link set probe-a master probe";
/// The ways into a new namespace: as root, or as a user if the system allows user namespaces.
const UNSHARE_OPTIONS: [&[&str]; 2] = [&["--net"], &["--user", "--map-root-user", "--net"]];

/// Restarts this program in a network namespace of its own. Returns only if that is impossible, with the
/// reason.
pub(crate) fn enter(scenes: &[&Scenario]) -> String {
    let mut reason = String::new();
    for way in UNSHARE_OPTIONS {
        match Command::new("unshare").args(way).args(["sh", "-c", PROBE]).output() {
            Ok(probe) if probe.status.success() => return become_inside(way, scenes),
            Ok(probe) => reason = String::from_utf8_lossy(&probe.stderr).trim().to_owned(),
            Err(error) => return format!("unshare: {error}"),
        }
    }
    reason
}

#[cfg(unix)]
fn become_inside(way: &[&str], scenes: &[&Scenario]) -> String {
    use std::os::unix::process::CommandExt;
    let (program, outside) = match (std::env::current_exe(), fs::read_link(NAMESPACE_FILE)) {
        (Ok(program), Ok(outside)) => (program, outside),
        (Err(error), _) | (_, Err(error)) => return error.to_string(),
    };
    let mut command = Command::new("unshare");
    command.args(way).arg(program).arg(OUTER_NAMESPACE_FLAG).arg(outside);
    command.args(scenes.iter().map(|scene| scene.name)).exec().to_string()
}

#[cfg(not(unix))]
fn become_inside(_: &[&str], _: &[&Scenario]) -> String {
    "this is not Linux".to_owned()
}

/// Checks that this is not the original network namespace. The test never changes that one.
pub(crate) fn check(outside: &OsStr) -> Result<(), String> {
    let own = fs::read_link(NAMESPACE_FILE).map_err(|error| format!("{NAMESPACE_FILE}: {error}"))?;
    if own == outside { Err("this is the network of the machine".to_owned()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn the_network_of_the_machine_is_left_alone() {
        let own = fs::read_link(NAMESPACE_FILE).unwrap();
        assert!(check(own.as_os_str()).unwrap_err().contains("of the machine"));
        assert_eq!(check(OsStr::new("net:[1]")), Ok(()));
    }
}
