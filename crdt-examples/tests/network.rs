//! The network test, as its users run it.

use std::process::{Command, Output};

/// Whether a bridge and a wire can be made in a namespace, with these options of `unshare`.
fn can_make(options: &[&str]) -> bool {
    let make = "ip link add name bridge type bridge && ip link add name one type veth peer name other && nsenter --version";
    let mut command = Command::new("unshare");
    command.args(options).args(["--net", "sh", "-c", make]);
    command.output().is_ok_and(|output| output.status.success())
}

/// Where there can be no hosts, the command has to say so; wherever there can, all scenes have to hold.
#[test]
fn no_acknowledged_write_is_lost_in_a_real_network() {
    let Output { status, stdout, stderr } =
        Command::new(env!("CARGO_BIN_EXE_network-test")).output().expect("the test runs");
    let (out, err) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    if !can_make(&[]) && !can_make(&["--user", "--map-root-user"]) {
        assert_eq!(status.code(), Some(77), "{err}\n{out}");
        assert!(err.starts_with("network-test: this machine allows no network namespaces: "), "{err}");
        return;
    }
    assert!(status.success() && err.is_empty(), "{status}: {err}\n{out}");
    let durable = out.lines().find_map(|line| line.trim_start().strip_prefix("acknowledged as durable"));
    let durable: u64 = durable.expect("it is reported").trim().parse().expect("a number");
    assert!(out.contains("\n10 scenes in ") && durable > 300, "{out}");
    assert!(out.ends_with("and the nodes of each scene are equal.\n"), "{out}");
}
