//! Cluster authentication with a shared secret.

use std::fs;

use serde_json::json;

use crate::{Dir, Host, expect, program, run, run_command, until};

fn secret_file(dir: &Dir, name: &str) -> String {
    fs::write(dir.join(name), run(&["secret"]).stdout).unwrap();
    dir.join(name)
}

#[test]
fn hosts_connect_only_if_they_share_the_secret() {
    let dir = Dir::new();
    let [right, wrong] = ["right", "wrong"].map(|name| secret_file(&dir, name));
    let tokyo = Host::start(&dir.0.join("tokyo"), &["--name", "tokyo", "--secret-file", &right]);
    let join = |name, file| {
        Host::start(&dir.0.join(name), &["--name", name, "--secret-file", file, "--peer", &tokyo.peer_addr])
    };
    let (oslo, lima) = (join("oslo", &right), join("lima", &wrong));
    tokyo.change("PUT /documents/plan", "7");
    oslo.wait_for("/documents/plan", &json!(7));
    until("the cause", || {
        run_command(&mut program(&["status", "--url", &lima.url()])).1.contains("another secret")
    });
    assert_eq!(lima.request("GET /status", "").1["documents"], 0);
    assert!(!dir.0.join("tokyo/certs").exists());
}

#[test]
fn a_weak_or_misplaced_secret_is_rejected() {
    let (dir, data) = (Dir::new(), Dir::new());
    let (file, folder, data) = (secret_file(&dir, "secret"), dir.join(""), data.join("data"));
    let expect_rejected =
        |more: &[&str], text| expect(&[&["--data", &data, "--secret-file", &file], more].concat(), 1, text);
    expect_rejected(&[], "needs --name");
    expect_rejected(&["--name", "a", "--certs", &folder], "exclude each other");
    expect_rejected(&["--name", "a", "--pages", &folder], "would publish");
    for weak in ["hunter2".to_owned(), "0".repeat(64), "0123456789abcdef".repeat(4)] {
        fs::write(&file, &weak).unwrap();
        assert!(!expect_rejected(&["--name", "a"], "crdt-host secret").contains(&weak));
    }
}
