//! The keys and the secret file of release 0.1.8. `make.rs` beside the files describes them.

use std::fs;
use std::time::Duration;

use crdt_core::Json;
use crdt_sync::{Identity, Node};
use serde_json::json;

use super::released;
use crate::{Dir, Host, expect};

fn read(name: &str) -> String {
    fs::read_to_string(released("0.1.8").join(name)).unwrap()
}

#[test]
fn an_authority_with_a_p384_key_issues_certificates_that_its_old_node_accepts() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    fs::create_dir(&certs).unwrap();
    for name in ["ca", "tokyo"] {
        let text = read(&format!("{name}.pem"));
        let (key, cert) = text.split_at(text.find("-----BEGIN CERTIFICATE").unwrap());
        fs::write(format!("{certs}/{name}.key"), key).unwrap();
        fs::write(format!("{certs}/{name}.pem"), cert).unwrap();
    }
    expect(&["certs", "--dir", &certs, "oslo"], 0, "oslo: made");
    let tokyo = Host::start(&dir.0.join("tokyo"), &["--certs", &certs, "--name", "tokyo"]);
    let oslo =
        Host::start(&dir.0.join("oslo"), &["--certs", &certs, "--name", "oslo", "--peer", &tokyo.peer_addr]);
    tokyo.change("PUT /documents/plan", "7");
    oslo.wait_for("/documents/plan", &json!(7));
}

#[tokio::test]
async fn a_secret_file_with_two_lines_admits_the_old_nodes_of_both_secrets() {
    let dir = Dir::new();
    fs::write(dir.join("secret"), read("rotation.txt")).unwrap();
    let host = Host::start(&dir.0.join("oslo"), &["--name", "oslo", "--secret-file", &dir.join("secret")]);
    for name in ["first", "second"] {
        let pem = read(&format!("{name}.pem"));
        // `from_pem` needs some authority. The node really trusts those of the secrets.
        let mut identity = Identity::from_pem(&read("ca.pem"), &pem, &pem).unwrap();
        for secret in read("rotation.txt").lines() {
            identity = identity.also_trust_secret(secret).unwrap();
        }
        let node = Node::<Json>::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity);
        let node = node.peers([&host.peer_addr]).must_join().start().await.unwrap();
        node.wait_ready(Duration::from_secs(120)).await.unwrap();
        node.shutdown().await;
    }
}
