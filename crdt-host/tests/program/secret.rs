//! Cluster authentication with a shared secret.

use std::fs;

use serde_json::json;

use crate::{Dir, Host, expect, finish, program, run, until};

fn secret_file(dir: &Dir, name: &str) -> String {
    fs::write(dir.join(name), run(&["secret"]).stdout).unwrap();
    dir.join(name)
}

#[test]
fn hosts_with_one_secret_link_and_another_secret_is_refused() {
    let dir = Dir::new();
    let [right, wrong] = ["right", "wrong"].map(|name| secret_file(&dir, name));
    let tokyo = Host::start(&dir.0.join("tokyo"), &["--name", "tokyo", "--secret-file", &right]);
    let join = |name, file| {
        Host::start(&dir.0.join(name), &["--name", name, "--secret-file", file, "--peer", &tokyo.links])
    };
    let (oslo, lima) = (join("oslo", &right), join("lima", &wrong));
    tokyo.change("PUT /documents/plan", "7");
    oslo.wait_for("/documents/plan", &json!(7));
    until("the cause", || {
        finish(&mut program(&["status", "--url", &lima.url()])).1.contains("another secret")
    });
    assert_eq!(lima.ask("GET /status", "").1["documents"], 0);
    assert!(!dir.0.join("tokyo/certs").exists());
}

#[test]
fn a_weak_or_misplaced_secret_is_refused() {
    let (dir, data) = (Dir::new(), Dir::new());
    let (file, folder, data) = (secret_file(&dir, "secret"), dir.join(""), data.join("data"));
    let refused =
        |more: &[&str], text| expect(&[&["--data", &data, "--secret-file", &file], more].concat(), 1, text);
    refused(&[], "needs --name");
    refused(&["--name", "a", "--certs", &folder], "exclude each other");
    refused(&["--name", "a", "--pages", &folder], "would publish");
    for weak in ["hunter2".to_owned(), "0".repeat(64), "0123456789abcdef".repeat(4)] {
        fs::write(&file, &weak).unwrap();
        assert!(!refused(&["--name", "a"], "crdt-host secret").contains(&weak));
    }
}
