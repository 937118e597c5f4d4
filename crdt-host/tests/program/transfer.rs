//! The commands `export`, `import` and `recover`.

mod formats;
mod partial;
mod recovery;
mod repeats;
mod tables;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::{Dir, Host, expect, header, run, token, until};

/// A Yjs update that inserts `hi` into the text `t`.
const UPDATE: &str = "\x01\x01\x01\0\x04\x01\x01t\x02hi\0";
const SALE: &str = r#"[{"op": "add", "at": "/seats", "amount": -1}]"#;

/// A host, with a directory for the files of its commands.
struct Site {
    host: Host,
    dir: Dir,
}

impl Site {
    fn new(options: &[&str]) -> Self {
        let dir = Dir::new();
        Self { host: Host::start(&dir.0.join("data"), options), dir }
    }

    #[track_caller]
    fn expect(&self, arguments: &[&str], code: i32, text: &str) -> String {
        expect(&[arguments, &["--url", &self.host.url()]].concat(), code, text)
    }

    #[track_caller]
    fn import(&self, content: impl AsRef<[u8]>, options: &[&str], code: i32, text: &str) -> String {
        let file = self.dir.join("in");
        fs::write(&file, content).unwrap();
        self.expect(&[&["import", &file], options].concat(), code, text)
    }

    fn export(&self, options: &[&str]) -> String {
        let output = run(&[&["export", "--url", &self.host.url()], options].concat());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn put(&self, name: &str, value: &Value, kinds: &Value) {
        let line = format!("PUT /documents/{name}");
        let (status, response) =
            self.host.request_with(&line, &format!("crdt-kinds: {kinds}\r\n"), &value.to_string());
        assert_eq!(status, 200, "{response}");
    }

    fn get(&self, name: &str) -> Value {
        self.host.get(&format!("/documents/{name}"))
    }

    /// Returns the values of the documents with a prefix, in the order of their names.
    fn values(&self, prefix: &str) -> Value {
        let lines = self.export(&["--prefix", prefix]);
        lines
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).unwrap().get("value").cloned())
            .collect()
    }

    fn expiry(&self, name: &str) -> u64 {
        let (head, _) = self.host.exchange(&format!("GET /documents/{name}"), "", "");
        header(&head, "crdt-expires").unwrap().parse().unwrap()
    }
}

#[test]
fn a_round_trip_keeps_values_kinds_expiry_and_yjs_and_is_idempotent() {
    let [old, new] = [(); 2].map(|()| Site::new(&["--yjs", "pages/*"]));
    old.put("event", &json!({"seats": 5, "big": u64::MAX, "x": {"$oid": "1"}}), &json!({"/seats": "stock"}));
    old.host.change("PUT /documents/login?expires=3600", "null");
    old.host.change("PUT /documents/volatile/x", "1");
    old.host.change("POST /yjs/pages/a%20b", UPDATE);
    let expiry = old.expiry("login");
    let export = old.export(&[]);
    let lines = [
        r#"{"crdt-export":1}"#,
        r#"{"name":"event","value":{"big":18446744073709551615,"seats":5,"x":{"$oid":"1"}},"kinds":{"/seats":"stock"}}"#,
        &format!(r#"{{"name":"login","value":null,"expires":{expiry}}}"#),
        r#"{"name":"pages/a b","yjs":"AQEBAAQBAXQCaGkA"}"#,
        r#"{"end":3}"#,
    ];
    assert_eq!(export, lines.join("\n") + "\n");
    assert_eq!(old.export(&["--plain", "--prefix", "l"]), "{\"_id\":\"login\",\"value\":null}\n");
    assert!(old.export(&["--plain"]).starts_with(r#"{"_id":"event","big":18446744073709551615,"#));

    new.import(lines[..2].join("\n"), &[], 1, "the export is truncated");
    assert_eq!(new.get("event?kinds=true"), old.get("event?kinds=true"));
    new.host.change("POST /documents/event", SALE);
    new.import(&export, &[], 0, "2 created, 1 existing, 0 skipped, 0 failed");
    new.import(&export, &[], 0, "0 created, 3 existing");
    assert_eq!(new.get("event")["seats"], 4);
    assert_eq!(new.host.get("/yjs/pages/a%20b"), UPDATE);
    assert!(new.expiry("login").abs_diff(expiry) < 60);
    new.import(
        [lines[0], lines[1], lines[4]].join("\n"),
        &[],
        1,
        "has 1 document, but its last line counts 3",
    );
    new.import(r#"{"name":"x","value":1,"expires":9}"#, &["--format", "export"], 0, "1 skipped");
    new.import(
        &export,
        &["--prefix", "copy/"],
        1,
        "in:4: copy/pages/a b: this Yjs document needs a host with --yjs",
    );
}

#[test]
fn an_import_sets_no_expiry_on_an_existing_document() {
    let (site, format) = (Site::new(&[]), ["--format", "export"]);
    site.import(r#"{"name":"x","value":1}"#, &format, 0, "1 created");
    let expiry = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;
    site.import(json!({"name": "x", "value": 1, "expires": expiry}).to_string(), &format, 0, "1 existing");
    assert_eq!(site.export(&[]).lines().nth(1), Some(r#"{"name":"x","value":1}"#));
}

#[test]
fn odd_keys_and_many_kinds_keep_exactly_their_kinds() {
    // The kind declarations alone exceed the request size limit.
    let site = Site::new(&["--max-request", "3000"]);
    let value = json!({"*": 3, "plain": "a", "n": 1, "~/\x7fä": "b", "m": {"*": "c", "d": "e"}, "mixed": [1, 2], "seats": vec![1; 300]});
    let mut kinds = json!({"/*": "stock", "/~0~1\x7fä": "text", "/m/*": "text", "/mixed/1": "counter"});
    for index in 0..300 {
        kinds[format!("/seats/{index}")] = "stock".into();
    }
    let record = json!({"name": "d", "value": value, "kinds": kinds}).to_string();
    site.import(&record, &["--format", "export"], 0, "1 created");
    assert_eq!(site.get("d?kinds=true"), json!({"value": value, "kinds": kinds}));
    site.host.change("POST /documents/d", &SALE.replace("seats", "*"));
    site.import(&record, &["--format", "export"], 0, "1 existing");
    assert_eq!(site.get("d")["*"], 2);
}

#[test]
fn batches_follow_the_limits_of_the_host_and_an_export_has_all_pages() {
    let site = Site::new(&["--max-request", "50000"]);
    let records: String = (0..1_050).map(|id| format!("{{\"_id\":\"{id:04}\"}}\n")).collect();
    let large = json!({"_id": "large", "text": "x".repeat(50_000)});
    let output =
        site.import(format!("{records}{large}"), &[], 1, "1050 created, 0 existing, 0 skipped, 1 failed");
    assert!(
        output.contains("in:1051: large: the host answers 413") && output.contains("(100 %)"),
        "{output}"
    );
    assert_eq!(site.export(&["--plain"]), records);
}

#[test]
fn an_import_stops_without_a_token_or_at_the_document_limit() {
    let dir = Dir::new();
    let token = token(&dir.join("tokens"), "ann", &["a/*=write"]);
    let site = Site::new(&["--tokens", &dir.join("tokens"), "--max-documents", "1"]);
    site.import("id\n1\n2", &[], 1, "stopped: the host answers 401: set CRDT_HOST_TOKEN");
    site.import("id\n1\n2", &["--token", &token], 1, "in:2: 1: the token has no permission");
    site.import("id\n1\n2", &["--token", &token, "--prefix", "a/"], 1, "in:3: the host answers 507");
}

#[test]
fn an_import_follows_the_placement_and_an_export_names_the_other_parts() {
    let dir = Dir::new();
    let (certs, file) = (dir.join("certs"), dir.join("placement"));
    expect(&["certs", "--dir", &certs, "oslo", "lima"], 0, "");
    let write_placement = |url: &str| {
        fs::write(&file, format!("host oslo {url}\nhost lima http://127.0.0.1:0\neu/ = oslo\n")).unwrap()
    };
    let start = |more: &[&str]| Site::new(&[&["--certs", &certs, "--placement", &file], more].concat());
    write_placement("http://127.0.0.1:0/unused");
    let oslo = start(&["--name", "oslo"]);
    write_placement(&oslo.host.url());
    let lima = start(&["--name", "lima", "--peer", &oslo.host.peer_addr]);
    until("readiness", || lima.host.request("GET /ready", "").0 == 200);
    lima.import("_id\neu/1\nall", &[], 0, "2 created");
    assert_eq!(oslo.get("eu/1"), json!({"_id": "eu/1"}));
    lima.expect(&["export"], 1, r#"other hosts have ["eu/"]"#);
    assert_eq!(lima.export(&["--plain", "--prefix", "eu/"]), "{\"_id\":\"eu/1\"}\n");
    assert_eq!(lima.export(&["--plain", "--force"]), "{\"_id\":\"all\"}\n");
}

#[test]
fn an_import_survives_a_lost_first_batch_and_an_unreachable_replica_host() {
    let site = Site::new(&[]);
    let mock = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", mock.local_addr().unwrap());
    let redirects = ["http://127.0.0.1:0".to_owned(), site.host.url()];
    std::thread::spawn(move || {
        let mut batches = mock.incoming().map(Result::unwrap).filter(|mut stream| {
            let mut reader = BufReader::new(stream);
            let head: String =
                (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            let is_batch = head.starts_with("POST /batch");
            if is_batch {
                reader.skip_until(b']').unwrap();
            } else {
                write!(stream, "HTTP/1.0 200 \r\n\r\n").unwrap();
            }
            is_batch
        });
        drop(batches.next());
        for (target, mut stream) in redirects.into_iter().zip(batches) {
            let item = json!({"status": 421, "headers": {}, "body": {"location": target + "/batch"}});
            write!(stream, "HTTP/1.0 422 \r\n\r\n{}", json!({"results": [item]})).unwrap();
        }
    });
    fs::write(site.dir.join("in"), "id\na").unwrap();
    expect(&["import", &site.dir.join("in"), "--url", &url], 0, "1 created");
    assert_eq!(site.get("a"), json!({"id": "a"}));
}

#[test]
fn a_disconnect_during_a_batch_leaves_no_document_without_its_expiry() {
    let site = Site::new(&[]);
    for round in 0..16 {
        // The leading reads move the point at which the host notices the closed connection.
        let reads = (0..round).map(|_| json!({"method": "GET", "name": "none"}));
        let writes = (0..60)
            .map(|at| json!({"method": "PUT", "name": format!("{round}/{at}"), "expires": 3600, "body": 1}));
        let _connection =
            site.host.send("POST /batch", "", &Value::from_iter(reads.chain(writes)).to_string());
        until("the first document", || site.get(&format!("{round}/0")) == 1);
    }
    until("all deadlines", || {
        let export = site.export(&[]);
        export.matches("name").count() == export.matches("expires").count()
    });
}
