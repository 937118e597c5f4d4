//! The command line that all programs share.

use std::process::Command;

#[test]
fn every_program_prints_its_name_and_version() {
    for (name, program) in [
        ("gossip-demo", env!("CARGO_BIN_EXE_gossip-demo")),
        ("crash-test", env!("CARGO_BIN_EXE_crash-test")),
        ("documents-test", env!("CARGO_BIN_EXE_documents-test")),
        ("network-test", env!("CARGO_BIN_EXE_network-test")),
        ("upgrade-test", env!("CARGO_BIN_EXE_upgrade-test")),
    ] {
        let output = Command::new(program).arg("--version").output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            format!("{name} {}\n", env!("CARGO_PKG_VERSION"))
        );
    }
}
