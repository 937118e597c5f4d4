//! Placement: hosts that store only some of the documents.

mod moves;
mod queries;
mod stock;
mod unique;

use std::fs;

use serde_json::{Value, json};

use crate::replicas::{close_frame, connect};
use crate::{Dir, Host, expect, header, run, token, until};

const NAMES: [&str; 6] = ["paris", "oslo", "lima", "quito", "tokyo", "seoul"];

/// The certificates, placement files and data of a test cluster. The placement URLs are only compared, never requested.
struct Cluster(Dir);

impl Cluster {
    fn new() -> Self {
        let dir = Dir::new();
        assert!(run(&[&["certs", "--dir", &dir.join("certs")], &NAMES[..]].concat()).status.success());
        Self(dir)
    }

    fn write_placement(&self, name: &str, rules: &str) -> String {
        let file = self.0.join(&format!("{name}.placement"));
        let urls = NAMES.map(|name| format!("host {name} https://{name}.example.org/\n")).concat();
        fs::write(&file, format!("{urls}{rules}")).unwrap();
        file
    }

    /// Starts a host. If `rules` is empty, the host has no placement.
    fn start(&self, name: &str, rules: &str, peers: &[&Host], extra_args: &[&str]) -> Host {
        let (certs, file) = (self.0.join("certs"), self.write_placement(name, rules));
        let mut options = vec!["--certs", &certs, "--name", name, "--max-rate", "100000"];
        if !rules.is_empty() {
            options.extend(["--placement", &file]);
        }
        options.extend(peers.iter().flat_map(|peer| ["--peer", &peer.peer_addr]));
        Host::start(&self.0.0.join(name), &[&options, extra_args].concat())
    }

    fn reload(&self, name: &str, host: &Host, rules: &str) {
        let reloads = || host.log().matches("placement changed").count();
        let before = reloads();
        self.write_placement(name, rules);
        host.signal("-HUP");
        until("the reload", || reloads() > before);
    }

    /// Returns all bytes of a store file, as text.
    fn store_contents(&self, name: &str) -> String {
        let bytes = fs::read(self.0.0.join(name).join("documents.redb")).unwrap();
        let pages = bytes.chunks(4096).filter(|page| *page != [0; 4096]);
        pages.map(String::from_utf8_lossy).collect()
    }
}

/// Returns the text of the entry `name` in the `reasons` of `/status`.
fn status_reason(host: &Host, name: &str) -> Option<String> {
    let status = host.get("/status");
    let found = status["reasons"].as_array().unwrap().iter().find(|reason| reason["name"] == name)?;
    Some(found["text"].as_str().unwrap().to_owned())
}

/// Waits until `host` can replicate a write to this many peers.
fn wait_for_peers(host: &Host, peers: usize) {
    until("the links", || host.request(&format!("PUT /documents/linked?copies={peers}"), "1").0 == 200);
}

/// Lists the documents on `host` whose names start with `prefix`.
fn names(host: &Host, prefix: &str) -> Vec<String> {
    let all: Vec<String> = serde_json::from_value(host.get("/documents")).unwrap();
    all.into_iter().filter(|name| name.starts_with(prefix)).collect()
}

#[test]
fn the_feed_reports_a_moved_document_as_dropped_and_redirects_to_its_replica_host() {
    let cluster = Cluster::new();
    let paris = cluster.start("paris", "eu/ = paris", &[], &[]);
    let oslo = cluster.start("oslo", "eu/ = paris", &[&paris], &[]);
    paris.change("PUT /documents/eu/1", "1");
    let next = format!("/changes?after={}", paris.get("/changes")["position"].as_str().unwrap());
    cluster.reload("oslo", &oslo, "eu/ = oslo");
    cluster.reload("paris", &paris, "eu/ = oslo");
    until("the move", || paris.get(&next)["changes"] == json!([{ "name": "eu/1", "kind": "dropped" }]));
    let (_, absent) = paris.request("POST /changes/absent", r#"["eu/1", "other"]"#);
    assert_eq!((&absent["deleted"], &absent["unknown"]), (&json!([]), &json!(["other"])));
    let (status, response) = paris.request("GET /changes?prefix=eu/", "");
    assert_eq!((status, &response["location"]), (307, &json!("https://oslo.example.org/changes?prefix=eu/")));
    until("the arrival", || {
        oslo.request("GET /changes?prefix=eu/&values=true", "").1["changes"][0]["value"] == 1
    });
}

#[test]
fn a_batch_waits_for_copies_and_names_the_replica_host_of_other_documents() {
    let cluster = Cluster::new();
    let paris = cluster.start("paris", "eu/ = oslo", &[], &["--commit-interval", "3600"]);
    let oslo = cluster.start("oslo", "eu/ = oslo", &[&paris], &["--commit-interval", "3600"]);
    wait_for_peers(&paris, 1);
    let batch = ["a", "eu/1", "b"].map(|name| json!({ "method": "PUT", "name": name, "body": name }));
    let (status, response) = paris.request("POST /batch?copies=1", &json!(batch).to_string());
    let results = &response["results"];
    assert_eq!((status, &results[1]["status"]), (422, &json!(421)), "{response}");
    assert_eq!(results[1]["body"]["location"], "https://oslo.example.org/batch");
    assert_eq!(results[2]["body"], json!({ "stored": true, "copies": 1 }));
    drop((paris, oslo));
    let oslo = cluster.start("oslo", "", &[], &[]);
    assert_eq!((oslo.get("/documents/a"), oslo.get("/documents/b")), (json!("a"), json!("b")));
}

#[test]
fn six_hosts_in_three_regions_store_a_third_each() {
    const REGIONS: [&str; 3] = ["eu", "am", "as"];
    const RULES: &str = "eu/ = paris oslo\nam/ = lima quito\nas/ = tokyo seoul";
    let (cluster, mut hosts) = (Cluster::new(), Vec::new());
    for name in NAMES {
        hosts.push(cluster.start(name, RULES, &hosts.iter().collect::<Vec<_>>(), &[]));
    }
    for host in &hosts {
        wait_for_peers(host, 5);
    }
    // `PLACED=1000` and `--nocapture` print the shares for a larger data set.
    let count: usize = std::env::var("PLACED").map_or(10, |count| count.parse().unwrap());
    for (at, region) in REGIONS.iter().enumerate() {
        let value = json!(format!("only-in-{region} ").repeat(100)).to_string();
        for number in 0..count {
            let line = format!("PUT /documents/{region}/name-{number}?commit=gathered");
            hosts[2 * at + number % 2].change(&line, &value);
        }
        hosts[2 * at].change(&format!("PUT /documents/{region}/name-gone?copies=1"), &value);
        hosts[2 * at].change(&format!("DELETE /documents/{region}/name-gone?copies=1"), "");
    }
    for (at, host) in hosts.iter().enumerate() {
        until("the copies", || names(host, REGIONS[at / 2]).len() == count);
        assert_eq!(host.get("/status")["documents"], count + 1);
        until("the readiness", || host.request("GET /ready", "").0 == 200);
        assert_eq!(status_reason(host, "placement_differs"), None);
    }
    for (at, host) in hosts.into_iter().enumerate() {
        assert!(host.stop());
        let stored = cluster.store_contents(NAMES[at]);
        for region in REGIONS {
            for text in [format!("only-in-{region}"), format!("{region}/name-")] {
                assert_eq!(stored.contains(&text), region == REGIONS[at / 2], "{at}: {text}");
            }
        }
        let backup = cluster.0.join(&format!("{at}.backup"));
        assert!(run(&["backup", "--data", &cluster.0.join(NAMES[at]), &backup]).status.success());
        println!("{}: {} bytes", NAMES[at], fs::metadata(backup).unwrap().len());
    }
}

#[test]
fn only_an_authorized_user_is_redirected_to_a_running_replica_host() {
    const RULES: &str = "eu/ = paris oslo";
    let cluster = Cluster::new();
    let tokens = cluster.0.join("tokens");
    let [ann, bob, eve] = [("ann", "*=write"), ("bob", "as/=write"), ("eve", "eu/eve/=read")]
        .map(|(name, right)| token(&tokens, name, &[right]));
    let [as_ann, as_bob] = [&ann, &bob].map(|token| format!("Authorization: Bearer {token}\r\n"));
    let paris = cluster.start("paris", RULES, &[], &["--tokens", &tokens]);
    let tokyo = cluster.start(
        "tokyo",
        RULES,
        &[&paris],
        &["--tokens", &tokens, "--origin", "https://app.example.org"],
    );
    until("the link", || tokyo.request_with("PUT /documents/all?copies=1", &as_ann, "1").0 == 200);

    let lines = [
        "PUT /documents/eu/a%20b?at=/x",
        "DELETE /documents/eu/2",
        "GET /events/eu/3",
        "GET /documents/eu/4",
    ];
    for line in lines {
        let (head, _) = tokyo.exchange(line, &as_ann, "");
        let location = format!("https://paris.example.org{}", line.split_once(' ').unwrap().1);
        assert!(head.starts_with("HTTP/1.1 307") && header(&head, "location") == Some(&location), "{head}");
        assert_eq!(tokyo.request_with(line, &as_bob, "1"), paris.request_with(line, &as_bob, "1"));
        assert_eq!((tokyo.request_with(line, &as_bob, "1").0, tokyo.request(line, "1").0), (404, 401));
    }
    let list = "GET /documents?prefix=eu/";
    assert_eq!(
        (tokyo.request_with(list, &as_ann, "").0, tokyo.request_with(list, &as_bob, "")),
        (307, (200, json!([])))
    );
    for line in [list, "GET /changes?prefix=eu/"] {
        assert_eq!(
            tokyo.request_with(line, &format!("Authorization: Bearer {eve}\r\n"), "").0,
            307,
            "{line}"
        );
    }
    // Over plain HTTP, browsers send no `Sec-Fetch-Site`.
    let (site, same_origin) = ("Origin: https://app.example.org\r\n", format!("Origin: {}\r\n", tokyo.url()));
    let line = format!("GET /documents/eu/1?token={ann}");
    for (headers, status) in [
        (format!("{as_ann}{site}"), 421),
        (format!("{as_ann}Referer: {}/\r\n", tokyo.url()), 421),
        (site.to_owned(), 421),
        (same_origin, 307),
    ] {
        assert_eq!(tokyo.request_with(&line, &headers, "").0, status, "{headers}");
    }
    let as_browser = format!("{as_ann}Origin: https://app.example.org\r\nSec-Fetch-Site: same-site\r\n");
    let (head, body) = tokyo.exchange("GET /documents/eu/1", &as_browser, "");
    assert!(
        head.starts_with("HTTP/1.1 421") && header(&head, "access-control-allow-origin").is_some(),
        "{head}"
    );
    assert_eq!(body.parse::<Value>().unwrap()["location"], "https://paris.example.org/documents/eu/1");

    let moved = (4421, "open this document at https://paris.example.org".to_owned());
    assert_eq!(close_frame(&mut connect(&tokyo, "eu/1", &ann)), moved);
    assert_eq!(close_frame(&mut connect(&tokyo, "eu/1", &bob)).0, 4404);
    assert_eq!(paris.request_with("PUT /documents/eu/1?copies=2", &as_ann, "1").0, 400);
    assert_eq!(tokyo.request_with("GET /documents", &as_ann, "").1, json!(["all"]));
}

#[test]
fn an_invalid_placement_is_rejected_with_its_reason() {
    let cluster = Cluster::new();
    let data = cluster.0.join("data");
    for (rules, text) in [
        ("", "the file has no placement rule"),
        ("eu/ paris", "line 7: write PREFIX = HOST"),
        ("eu/ = rome", "the URL of rome"),
        ("host rome rome.example.org", "line 7: write a URL"),
        ("host oslo https://example.org", "line 7: an earlier line"),
    ] {
        expect(
            &[
                "--data",
                &data,
                "--http",
                "127.0.0.1:0",
                "--placement",
                &cluster.write_placement("bad", rules),
            ],
            1,
            text,
        );
    }
    let file = cluster.write_placement("good", "eu/ = oslo");
    expect(
        &["--data", &data, "--http", "127.0.0.1:0", "--placement", &file, "--few-links"],
        1,
        "leave out --few-links",
    );

    let paris = cluster.start("paris", "eu/ = oslo", &[], &[]);
    cluster.write_placement("paris", "");
    paris.signal("-HUP");
    until("the warning", || status_reason(&paris, "reload_failed").is_some());
    assert_eq!(paris.request("PUT /documents/eu/1", "1").0, 307);
}
