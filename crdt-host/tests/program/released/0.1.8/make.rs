//! Wrote the files in this folder, with `crdt-sync` of release 0.1.8 (commit 47cf3c39). Never replace the files with
//! those of a later commit. The keys and secrets are public, so use them only in tests.
//!
//! - `rotation.txt`: a secret file with two lines, as during a rotation
//! - `first.pem`, `second.pem`: the key and the certificate of a node that has signed with that line
//! - `ca.pem`, `tokyo.pem`: the key and the certificate of an authority, and of its node; both keys are P-384
//!
//! The certificates of the nodes never expire.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use crdt_sync::Identity;
use crdt_sync::certs::Ca;

const CLUSTER: &str = "crdt-host";

fn save(node: &Identity) -> std::io::Result<()> {
    fs::write(format!("{}.pem", node.name()), [node.key_pem(), node.cert_pem()].concat())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let first = Identity::new_secret();
    let second = Identity::new_secret();
    fs::write("rotation.txt", format!("{first}\n{second}\n"))?;
    save(&Identity::from_secret(CLUSTER, "first", &first)?)?;
    save(&Identity::from_secret(CLUSTER, "second", &second)?)?;

    let ca = Ca::generate(CLUSTER)?;
    fs::write("ca.pem", ca.key_pem() + ca.cert_pem())?;
    Ok(save(&ca.issue_for("tokyo", UNIX_EPOCH, Duration::MAX)?)?)
}
