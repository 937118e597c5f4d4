//! Metrics and logs.

use serde_json::Value;

use crate::replicas::connect;
use crate::{Dir, Host, program, until};

#[test]
fn metrics_count_responses_and_clients_and_cover_all_alert_rules() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/a", "1");
    host.change("PUT /documents/a", "2");
    assert_eq!(host.request("GET /documents/b", "").0, 404);
    let mut client = connect(&host, "a", "");
    assert!(client.read().unwrap().is_text());
    let metrics = || host.exchange("GET /metrics", "", "").1;
    let text = metrics();
    for line in [
        r#"crdt_host_http_requests_total{node="host",route="documents",status="200"} 2"#,
        r#"crdt_host_http_requests_total{node="host",route="documents",status="404"} 1"#,
        r#"crdt_host_http_request_duration_seconds_count{node="host",route="documents"} 3"#,
        r#"crdt_host_pages{node="host"} 1"#,
        r#"crdt_host_limit_use{node="host",limit="max-documents"} 0.000002"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is not in {text}");
    }
    until("the size of the file", || {
        let size = dir.0.join("documents.redb").metadata().unwrap().len();
        metrics().contains(&format!("crdt_host_store_file_bytes{{node=\"host\"}} {size}\n"))
    });
    let words = include_str!("../../alerts.yml").split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names: Vec<&str> = words.filter(|word| word.starts_with("crdt_")).collect();
    assert!(names.len() > 10);
    for name in names {
        // The node exports its metrics every second.
        until(name, || metrics().contains(&format!("\n{name}{{")));
    }
}

#[test]
fn the_log_has_a_level_and_json_lines_and_no_token() {
    let dir = Dir::new();
    let start = |level: &str| {
        let options = ["--data", &dir.join("data"), "--http", "127.0.0.1:0", "--log-format", "json"];
        let host = Host::spawn(program(&options).env("RUST_LOG", level));
        host.change("PUT /documents/a?token=secret", "1");
        host.log()
    };
    let log = start("crdt_host=debug");
    let complete = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let lines: Vec<Value> = complete.map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.iter().any(|line| line["level"] == "DEBUG" && line["path"] == "/documents/a"), "{log}");
    assert!(!log.contains("secret"));
    assert_eq!(start("error"), "");
}
