//! The `recover` command, which restores individual documents from a backup.

mod left_out;
mod lists;

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use serde_json::json;

use super::{SALE, Site, UPDATE};
use crate::{Dir, program, run_command};

#[test]
fn a_recovery_shows_its_plan_and_then_writes_only_the_chosen_documents() {
    let site = Site::new(&["--yjs", "pages/*", "--cluster", "shop"]);
    let (host, file) = (&site.host, site.dir.join("backup"));
    for name in ["o/1?expires=3600", "o/2", "o/3", "user", "user2"] {
        site.put(name, &json!({"note": "old"}), &json!({"/note": "text"}));
    }
    host.change("POST /yjs/pages/a", UPDATE);
    let expiry = site.expiry("o/1");
    site.expect(&["backup", &file], 0, "");
    for name in ["o/1", "user", "user2", "pages/a"] {
        host.change(&format!("DELETE /documents/{name}"), "");
    }
    host.change("PUT /documents/o/2", r#"{"other": 1}"#);
    host.change("PUT /documents/o/4", "4");

    let plan = "missing o/1\ndifferent o/2\nmissing pages/a\nmissing user\n3 missing, 1 different, 1 equal;";
    let command = ["recover", &file, "o/*", "user", "pages/*", "--write"];
    site.expect(&command[..5], 0, plan);
    assert_eq!(host.get("/documents"), json!(["o/2", "o/3", "o/4"]));
    let scratch = Dir::new();
    let variables = [
        ("CRDT_HOST_URL", host.url()),
        ("CRDT_HOST_PEER", host.peer_addr.clone()),
        ("CRDT_HOST_PREFIX", "of-an-import/".to_owned()),
        ("CRDT_HOST_CERTS", site.dir.join("data/certs")),
        ("TMPDIR", scratch.join("")),
    ];
    let (code, output) = run_command(program(&command).envs(variables));
    assert!(code == 0 && output.contains(&format!("{plan} 4 written")), "{output}");
    assert_eq!(fs::read_dir(&scratch.0).unwrap().count(), 0);
    assert_eq!(host.get("/documents"), json!(["o/1", "o/2", "o/3", "o/4", "pages/a", "user"]));
    for name in ["o/1", "o/2", "user"] {
        assert_eq!(
            site.get(&format!("{name}?kinds=true")),
            json!({"value": {"note": "old"}, "kinds": {"/note": "text"}})
        );
    }
    assert!(site.expiry("o/1").abs_diff(expiry) < 60);
    assert_eq!(host.get("/yjs/pages/a"), UPDATE);

    host.change("PUT /documents/o/2", r#"{"other": 1}"#);
    site.expect(&command, 0, "0 missing, 1 different, 4 equal; 1 written");
    assert_eq!(site.get("o/2"), json!({"note": "old"}));
    host.change("POST /yjs/pages/a", &UPDATE.replacen("\x01\0", "\x02\0", 1));
    site.expect(&command, 1, "write a copy under a new name with --prefix");
    site.expect(&["recover", &file, "o/"], 1, "a prefix ends with `*`");
}

#[test]
fn a_yjs_document_is_recovered_even_if_it_exceeds_the_request_limit() {
    let (old, new) =
        (Site::new(&["--yjs", "exact:page"]), Site::new(&["--yjs", "exact:page", "--max-request", "1000"]));
    // Twenty writers insert 100 characters each.
    let insertion = |writer| format!("\x01{writer}\0\x04\x01\x01t\x64{}", "x".repeat(100));
    let update = format!("\x14{}\0", ('a'..='t').rev().map(insertion).collect::<String>());
    old.host.change("POST /yjs/page", &update);
    old.put("json", &json!("x".repeat(2000)), &json!({}));
    let file = old.dir.join("backup");
    old.expect(&["backup", &file], 0, "");
    new.expect(&["recover", &file, "*", "--write"], 1, "json: the host answers 413");
    assert_eq!((new.host.get("/documents"), new.host.get("/yjs/page")), (json!(["page"]), json!(update)));
}

#[test]
fn an_oversized_yjs_document_is_recovered_without_its_removed_text() {
    let old = Site::new(&["--yjs", "exact:page", "--yjs-keep-removed", "exact:page"]);
    let new = Site::new(&["--yjs", "exact:page", "--max-yjs-bytes", "1024"]);
    old.host.change("POST /yjs/page", UPDATE);
    for writer in 'a'..='t' {
        // Each writer inserts 100 characters, and removes them.
        let update = format!("\x01\x01{writer}\0\x04\x01\x01t\x64{}\x01{writer}\x01\0\x64", "x".repeat(100));
        old.host.change("POST /yjs/page", &update);
    }
    let file = old.dir.join("backup");
    old.expect(&["backup", &file], 0, "");
    new.expect(&["recover", &file, "page", "--write"], 0, "1 written");
    let page = new.host.get("/yjs/page");
    assert!(page.as_str().is_some_and(|page| page.contains("t\x02hi") && !page.contains('x')), "{page}");
    new.expect(&["recover", &file, "page", "--write"], 0, "1 equal");
}

#[test]
fn a_copy_of_a_yjs_document_keeps_its_text_when_an_editor_reconnects() {
    let site = Site::new(&["--yjs", "exact:page", "--yjs", "old/*"]);
    let (host, file) = (&site.host, site.dir.join("backup"));
    let erasure = "\0\x01\x01\x01\0\x02";
    host.change("POST /yjs/page?expires=3600", UPDATE);
    // This key and its value resemble a stored part of a Yjs document.
    host.change("PUT /documents/user", r#"{"display_name": "Anna"}"#);
    site.expect(&["backup", &file], 0, "");
    host.change("POST /yjs/page?expires=7200", erasure);
    let command = ["recover", &file, "page", "--write", "--prefix", "old/"];
    site.expect(&command, 0, "missing old/page\n1 missing, 0 different, 0 equal; 1 written");
    host.change("POST /yjs/page", erasure);
    assert_eq!(host.get("/yjs/old/page"), UPDATE);
    assert!(site.expiry("old/page").abs_diff(site.expiry("page")) < 60);
    site.expect(&command, 0, "1 equal; 0 written");

    site.expect(
        &["recover", &file, "*", "--write", "--prefix", "json/"],
        1,
        "json/page: this Yjs document needs",
    );
    site.expect(&["recover", &file, "user", "--write", "--prefix", "old/"], 1, "but the backup has JSON");
    assert_eq!(host.get("/documents"), json!(["json/user", "old/page", "page", "user"]));
    assert_eq!(site.get("json/user"), site.get("user"));
}

#[test]
fn a_copy_has_no_units_of_its_original() {
    let site = Site::new(&[]);
    let file = site.dir.join("backup");
    site.put("event", &json!({"seats": 5, "title": "old"}), &json!({"/seats": "stock"}));
    site.expect(&["backup", &file], 0, "");
    site.host.change("POST /documents/event", SALE);
    let command = ["recover", &file, "event", "--write", "--prefix", "old/"];
    site.expect(&command, 0, "missing old/event\n  the stock \"/seats\" was 5, and will be 0");
    site.expect(&command, 0, "1 equal; 0 written");
    assert_eq!(site.get("event")["seats"], 4);
    assert_eq!(site.get("old/event"), json!({"seats": 0, "title": "old"}));
    assert_eq!(site.host.request("POST /documents/old/event", SALE).0, 409);
}

#[test]
fn a_recovery_does_not_restore_spent_units() {
    let site = Site::new(&[]);
    let (host, file) = (&site.host, site.dir.join("backup"));
    let event = |[seats, a, b]: [u8; 3]| json!({"seats": seats, "rows": [{"id": "a", "seats": a}, {"id": "b", "seats": b}]});
    for name in ["changed", "deleted"] {
        site.put(name, &event([5, 7, 9]), &json!({"/seats": "stock", "/rows/*/seats": "stock"}));
    }
    site.expect(&["backup", &file], 0, "");
    host.change("POST /documents/changed", SALE);
    host.change("POST /documents/changed?at=/rows/1", SALE);
    host.change("DELETE /documents/changed?at=/rows/0", "");
    host.change("DELETE /documents/deleted", "");
    site.expect(&["recover", &file, "*", "--write"], 0, "the stock \"/rows/1/seats\" was 9, and will be 8");
    assert_eq!((site.get("changed"), site.get("deleted")), (event([4, 0, 8]), event([0, 0, 0])));
    assert_eq!(host.request("POST /documents/deleted", SALE).0, 409);
}

#[test]
fn a_plan_of_several_batches_is_complete_before_the_first_write() {
    let (old, full) = (Site::new(&[]), Site::new(&["--max-documents", "1"]));
    let (file, log) = (old.dir.join("backup"), old.dir.join("log"));
    old.import((0..1_001).map(|id| json!({"id": id}).to_string() + "\n").collect::<String>(), &[], 0, "");
    old.expect(&["backup", &file], 0, "");
    let log_file = fs::File::create(&log).unwrap();
    let mut command = program(&["recover", &file, "*", "--write", "--url", &full.host.url()]);
    command.stdout(log_file.try_clone().unwrap()).stderr(log_file).status().unwrap();
    let output = fs::read_to_string(log).unwrap();
    let (plan, _) = output.split_once("the host answers 507").unwrap();
    assert_eq!(plan.matches("missing ").count(), 1_001);
}

#[test]
fn an_interrupted_recovery_removes_its_directory() {
    for signal in ["INT", "TERM"] {
        let (scratch, silent) = (Dir::new(), TcpListener::bind("127.0.0.1:0").unwrap());
        let url = format!("http://{}", silent.local_addr().unwrap());
        let mut child =
            program(&["recover", "backup", "*", "--url", &url]).env("TMPDIR", &scratch.0).spawn().unwrap();
        let _connection = silent.accept().unwrap();
        assert_eq!(fs::read_dir(&scratch.0).unwrap().count(), 1);
        Command::new("sh").args(["-c", &format!("kill -{signal} {}", child.id())]).status().unwrap();
        assert!(!child.wait().unwrap().success());
        assert_eq!(fs::read_dir(&scratch.0).unwrap().count(), 0);
    }
}
