//! Cluster authentication with a shared secret.

use std::fs;

use serde_json::json;

use crate::{Dir, Host, expect, program, run, run_command, until};

fn new_secret() -> String {
    String::from_utf8(run(&["secret"]).stdout).unwrap()
}

fn secret_file(dir: &Dir, name: &str) -> String {
    fs::write(dir.join(name), new_secret()).unwrap();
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
    expect_rejected(&["--name", "a", "--certs", &folder], "cannot be combined");
    expect_rejected(&["--name", "a", "--pages", &folder], "would publish");
    for weak in ["hunter2".to_owned(), "0".repeat(64), "0123456789abcdef".repeat(4)] {
        fs::write(&file, &weak).unwrap();
        assert!(!expect_rejected(&["--name", "a"], "crdt-host secret").contains(&weak));
        fs::write(&file, new_secret() + &weak).unwrap();
        assert!(!expect_rejected(&["--name", "a"], "crdt-host secret").contains(&weak));
    }
    fs::write(&file, new_secret().repeat(3)).unwrap();
    expect_rejected(&["--name", "a"], "has 3 secrets");
}

#[test]
fn a_second_line_is_trusted_until_a_reload_removes_it() {
    let dir = Dir::new();
    let (old, new) = (new_secret(), new_secret());
    let start = |name: &str, lines: String, more: &[&str]| {
        let file = dir.join(&format!("{name}.secret"));
        fs::write(&file, lines).unwrap();
        Host::start(&dir.0.join(name), &[&["--name", name, "--secret-file", &file], more].concat())
    };
    let reload = |host: &Host, file: &str| {
        fs::write(dir.join(file), &new).unwrap();
        host.signal("-HUP");
    };
    let tokyo = start("tokyo", format!("{new}{old}"), &[]);
    let oslo =
        start("oslo", format!("{old}\u{feff}{new}\n").replace('\n', "\r\n"), &["--peer", &tokyo.peer_addr]);
    tokyo.change("PUT /documents/plan", "7");
    oslo.wait_for("/documents/plan", &json!(7));

    reload(&tokyo, "tokyo.secret");
    until("the old secret is rejected", || tokyo.exchange("GET /status", "", "").1.contains("isolated"));
    reload(&oslo, "oslo.secret");
    tokyo.change("PUT /documents/plan", "8");
    oslo.wait_for("/documents/plan", &json!(8));
}
