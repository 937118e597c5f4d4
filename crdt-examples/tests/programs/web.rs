//! The server of `gossip-demo --web`. `crdt-examples/tests/web` tests its page in a browser.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

struct Demo {
    process: Child,
    address: String,
    token: String,
}

impl Demo {
    fn start() -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-demo"));
        command.args(["--web", "--listen", "127.0.0.1:0"]).stdout(Stdio::piped());
        let mut process = command.spawn().expect("the demo starts");
        let mut line = String::new();
        BufReader::new(process.stdout.take().expect("it is piped")).read_line(&mut line).expect("it prints");
        let url = line.split(' ').find_map(|word| word.strip_prefix("http://")).expect("an address");
        let (address, token) = url.split_once("/#").expect("a token");
        Self { address: address.to_owned(), token: token.to_owned(), process }
    }

    /// Returns the status, the head and the body of the response.
    fn request(&self, target: &str, headers: &str, body: &str) -> (u16, String, String) {
        let mut stream = TcpStream::connect(&self.address).expect("the demo listens");
        let length = body.len();
        let head = format!("{target} HTTP/1.0\r\n{headers}content-type: application/json\r\n");
        stream
            .write_all(format!("{head}content-length: {length}\r\n\r\n{body}").as_bytes())
            .expect("it reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("it responds");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        (head[9..12].parse().expect("a status"), head.to_owned(), body.to_owned())
    }

    fn authorized(&self, target: &str, body: &str) -> (u16, String) {
        let (status, _, body) =
            self.request(target, &format!("authorization: Bearer {}\r\n", self.token), body);
        (status, body)
    }

    fn act(&self, action: &Value) -> Value {
        let (status, body) = self.authorized("POST /cluster", &action.to_string());
        assert_eq!(status, 200, "{action}: {body}");
        serde_json::from_str(&body).expect("a view")
    }

    fn write(&self, region: &str, edit: &Value) -> Value {
        self.act(&json!({"write": {"region": region, "edit": edit}}))
    }

    fn switch(&self, regions: &[&str], is_cut: bool) {
        for region in regions {
            self.act(&json!({"switch": {"region": region, "is_cut": is_cut}}));
        }
    }

    fn converged(&self) -> Value {
        let started_at = Instant::now();
        loop {
            let view: Value = serde_json::from_str(&self.authorized("GET /cluster", "").1).expect("a view");
            if view["is_converged"] == true {
                return view;
            }
            assert!(started_at.elapsed() < Duration::from_secs(50), "{view}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

const ALL: [&str; 3] = ["tokyo", "london", "sao-paulo"];

#[test]
fn the_files_of_the_page_have_a_strict_policy_and_no_token() {
    let demo = Demo::start();
    for path in ["/", "/page.js", "/style.css"] {
        let (status, head, body) = demo.request(&format!("GET {path}"), "", "");
        assert_eq!(status, 200, "{path}");
        assert!(head.contains("default-src 'none'; script-src 'self';"), "{head}");
        assert!(!body.is_empty() && !body.contains(&demo.token), "{path}");
    }
    assert_eq!(demo.request("GET /mod.rs", "", "").0, 404);
}

#[test]
fn a_request_without_the_token_neither_reads_nor_writes() {
    let demo = Demo::start();
    let write = json!({"write": {"region": "tokyo", "edit": {"add_views": 1}}}).to_string();
    let prefix = format!("authorization: Bearer {}\r\n", &demo.token[..31]);
    let foreign = "host: other.example\r\norigin: http://other.example\r\n";
    for headers in ["", "authorization: Bearer \r\n", &prefix, foreign] {
        assert_eq!(demo.request("GET /cluster", headers, "").0, 401, "{headers}");
        assert_eq!(demo.request("POST /cluster", headers, &write).0, 401, "{headers}");
    }
    let (_, preflight, _) = demo.request("OPTIONS /cluster", foreign, "");
    assert!(!preflight.contains("access-control-allow"), "{preflight}");
    assert_eq!(demo.converged()["deltas"], json!([]));
    assert_ne!(demo.token, Demo::start().token);
}

#[test]
fn invalid_input_gets_an_error_and_writes_nothing() {
    let demo = Demo::start();
    for (region, edit, expected, named) in [
        ("paris", json!({"add_views": 1}), 422, "paris"),
        ("tokyo", json!({"add_views": -1}), 422, "-1"),
        ("tokyo", json!({"add_views": 0}), 422, "from 1 to 1000"),
        ("tokyo", json!({"subtract_credits": 1001}), 422, "from 1 to 1000"),
        ("tokyo", json!({"set_status": " "}), 422, "1 to 40 characters"),
        ("tokyo", json!({"set_setting": ["theme", "x".repeat(41)]}), 422, "1 to 40 characters"),
        ("tokyo", json!({"remove_tag": "absent"}), 422, "Tokyo does not have this tag"),
        ("tokyo", json!({"insert_tag": "x".repeat(4096)}), 413, "limit"),
    ] {
        let action = json!({"write": {"region": region, "edit": edit}});
        let (status, error) = demo.authorized("POST /cluster", &action.to_string());
        assert!(status == expected && error.contains(named), "{action}: {status} {error}");
    }
    assert_eq!(demo.authorized("POST /cluster", "{").0, 400);
    assert_eq!(demo.converged()["deltas"], json!([]));
}

#[test]
fn the_number_of_writes_is_limited_until_a_restart() {
    let demo = Demo::start();
    demo.switch(&ALL, true);
    let write = json!({"write": {"region": "tokyo", "edit": {"add_views": 1}}});
    for _ in 0..500 {
        demo.act(&write);
    }
    let (status, error) = demo.authorized("POST /cluster", &write.to_string());
    assert!(status == 422 && error.contains("start over"), "{status} {error}");
    demo.act(&json!("restart"));
    demo.act(&write);
    assert_eq!(demo.converged()["regions"][2]["values"]["views"], 1);
}

#[test]
fn equal_values_are_not_converged_while_updates_wait() {
    let demo = Demo::start();
    demo.switch(&ALL, true);
    let views = ALL.map(|region| demo.write(region, &json!({"add_views": 1})));
    assert_eq!((&views[2]["has_equal_values"], &views[2]["is_converged"]), (&json!(true), &json!(false)));
    assert_eq!(views[2]["regions"][0]["lacks"], 2);
    assert_eq!(views[2]["deltas"][0]["reached"], json!(["sao-paulo"]));
    demo.switch(&ALL, false);
    let tokyo = &demo.converged()["regions"][0];
    assert_eq!((&tokyo["values"]["views"], &tokyo["lacks"]), (&json!(3), &json!(0)));
}

#[test]
fn only_a_concurrent_write_is_named_as_a_loser() {
    let demo = Demo::start();
    demo.switch(&ALL, true);
    for (region, status) in [("london", "a"), ("london", "b"), ("sao-paulo", "c"), ("tokyo", "d")] {
        demo.write(region, &json!({"set_status": status}));
        // The writes get different timestamps.
        std::thread::sleep(Duration::from_millis(20));
    }
    demo.switch(&ALL, false);
    let london = &demo.converged()["regions"][1];
    assert_eq!(london["values"]["status"], "d");
    assert_eq!(
        london["reasons"]["status"],
        "The last writer wins: “d” from Tokyo has the later timestamp, so “c” from São Paulo and “b” from London lost."
    );
    assert_eq!(
        demo.write("london", &json!({"set_status": "e"}))["regions"][1]["reasons"]["status"],
        "The last writer wins: “e” from London came after seeing all other writes."
    );
}

#[test]
fn the_reasons_match_the_values_of_each_node_after_any_actions() {
    let demo = Demo::start();
    let mut state = 1_u32;
    let mut pick = |count: u32| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 16) % count
    };
    for step in 0..200 {
        let region = ALL[pick(3) as usize];
        let edit = match pick(7) {
            0 | 1 => {
                demo.switch(&[region], pick(3) == 0);
                continue;
            }
            2 => json!({"subtract_credits": step + 1}),
            3 => json!({"set_status": step.to_string()}),
            4 => json!({"set_setting": ["key", step.to_string()]}),
            5 => json!({"insert_tag": "tag"}),
            _ => json!({"remove_tag": "tag"}),
        };
        // The removal of an absent tag is rejected.
        demo.authorized("POST /cluster", &json!({"write": {"region": region, "edit": edit}}).to_string());
        let view: Value = serde_json::from_str(&demo.authorized("GET /cluster", "").1).expect("a view");
        view["regions"].as_array().expect("a list").iter().for_each(check_reasons);
    }
}

fn check_reasons(region: &Value) {
    let values = &region["values"];
    let says = |field: &str, text: &str| region["reasons"][field].as_str().expect("a text").contains(text);
    assert!(values["credits"] == 0 || says("credits", &format!(" makes {}.", values["credits"])), "{region}");
    if let Some(status) = values["status"].as_str() {
        assert!(says("status", &format!("wins: “{status}”")), "{region}");
    }
    if let Some(value) = values["settings"]["key"].as_str() {
        assert!(says("settings", &format!("for “key”, “{value}”")), "{region}");
    }
    assert_eq!(
        says("tags", "stays") || says("tags", "not removed"),
        values["tags"] == json!(["tag"]),
        "{region}"
    );
}
