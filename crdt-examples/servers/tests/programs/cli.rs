//! The command line that all programs share.

use std::process::Command;

#[test]
fn every_program_prints_its_name_and_version() {
    for (name, program) in [
        ("gossip-node", env!("CARGO_BIN_EXE_gossip-node")),
        ("gossip-demo-web", env!("CARGO_BIN_EXE_gossip-demo-web")),
    ] {
        let output = Command::new(program).arg("--version").output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            format!("{name} {}\n", env!("CARGO_PKG_VERSION"))
        );
    }
}
