//! The command line that all programs share.

use std::process::Command;

#[test]
fn the_node_prints_its_name_and_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_gossip-node")).arg("--version").output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    let expected = format!("gossip-node {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
}
