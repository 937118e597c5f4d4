//! Command-line options, environment variables and operator commands.

mod mistakes;
mod timeouts;

use std::fs;
use std::net::UdpSocket;
use std::process::Command;

use crdt_sync::Identity;

use crate::{Dir, Host, expect, program, run_command, token, until};

#[test]
fn a_usage_error_names_the_invalid_argument() {
    for (line, message) in [
        ("start", "start"),
        ("--name a b", "b"),
        ("--http 8080", "8080"),
        ("--speed 3", "--speed"),
        ("--max-connections 0", "use 1 to"),
        ("--max-rate 0", "at least 1"),
        ("--max-documents 0", "at least 1"),
        ("--max-request 1MB", "without a unit"),
        ("--idle-timeout 4", "--keep-alive must be at most half of --idle-timeout"),
        ("--congestion reno", "use cubic or bbr"),
        (
            "--max-replicas 30000 --max-frame 2000000",
            "--max-frame is too small for --max-update-bytes, --max-replicas and",
        ),
        ("--max-frame 5000000000", "--max-frame must be at most 4 GiB"),
        ("--stop-timeout -1", "use 0 to"),
        ("--origin https://a.org/app", "without a path"),
        ("--renew", "--renew has no effect"),
        ("compact --pages x", "--pages has no effect on compact"),
        ("certs a", "--dir"),
        ("certs --dir c", "name of a host"),
        ("token --tokens t ann", "permission"),
        ("token ann *=read", "--tokens"),
        ("token --tokens t a/*=write b/*=read", "user name before"),
        ("backup", "one file; see crdt-host backup --help"),
        ("backup --force b", "--force has no effect on backup without --url"),
        ("backup --data d --url http://127.0.0.1:1 b", "--data has no effect on backup with --url"),
        ("stauts --help", "no command"),
        ("retire oslo", "--gone-for-good"),
        ("reclaim", "--gone-for-good"),
    ] {
        expect(&line.split(' ').collect::<Vec<_>>(), 2, message);
    }
    expect(&["--version"], 0, concat!("crdt-host ", env!("CARGO_PKG_VERSION")));
    let dir = Dir::new();
    expect(
        &["token", "--tokens", &dir.join("t"), "--name", "x", "ann", "*=read"],
        2,
        "--name has no effect on token",
    );
}

#[test]
fn a_suspicious_setting_gives_a_warning() {
    let dir = Dir::new();
    let (code, text) = run_command(program(&["backup", "copy"]).current_dir(&dir.0));
    assert!(code == 1 && text.contains("warning: backing up the default directory crdt-data"), "{text}");
    let (first, last, pages) = (dir.join("first"), dir.join("last"), dir.join("pages"));
    let line = ["--http", "127.0.0.1:0", "--data", &first, "--data", &last, "--pages", &pages];
    let host = Host::spawn(&mut program(&line));
    until("both warnings", || {
        host.log().contains("--data is given twice") && host.log().contains("--pages does not exist")
    });
    assert!(dir.0.join("last").exists() && !dir.0.join("first").exists());
}

/// Runs the help command `line`, and returns the options in its output, sorted.
fn help_options(line: &str) -> Vec<String> {
    let help = expect(&line.split(' ').collect::<Vec<_>>(), 0, "");
    let names = help.lines().filter_map(|line| line.strip_prefix("  --")?.split(' ').next());
    let mut names: Vec<_> = names.map(str::to_owned).collect();
    names.sort();
    names
}

#[test]
fn the_help_of_a_command_has_only_its_options() {
    let remote = "http tls-cert token token-file url url-ca";
    for (line, options) in [
        ("compact --help", "data"),
        ("--help restore", "as-new data"),
        ("help restore", "as-new data"),
        ("--data x compact -h", "data"),
        ("certs --help", "certs cluster renew"),
        ("token --help-all", "tokens"),
        ("status --help", remote),
        ("remove-peer --help", remote),
        ("backup --help", &format!("data force {remote}")),
        ("retire --help", &format!("gone-for-good {remote}")),
        (
            "mirror --help",
            "database database-ca database-password-file http log-format prefix table tls-cert token token-file url url-ca",
        ),
    ] {
        assert_eq!(help_options(line).join(" "), options, "{line}");
    }
    expect(&["token", "--help"], 0, "PATTERN=write");
    assert!(!expect(&["status", "--help"], 0, "crdt-host status").contains("crdt-host compact"));
}

#[test]
fn only_help_all_has_the_rare_options() {
    let (common, all) = (help_options("--help"), help_options("--help-all"));
    assert_eq!((&common, &all), (&help_options("doctor --help"), &help_options("check --help-all")));
    let has = |name: &str| [&common, &all].map(|options| options.iter().any(|option| option == name));
    assert_eq!([has("data"), has("max-peers"), has("url")], [[true, true], [false, true], [false, false]]);
    let help = expect(&["--help"], 0, &format!("--help-all also shows {} rare", all.len() - common.len()));
    for command in ["doctor", "certs", "token", "backup", "restore", "compact", "status", "mirror", "heal"] {
        assert!(help.contains(&format!("crdt-host {command}")), "{command}");
    }
}

#[test]
fn the_mirror_needs_its_feature() {
    if cfg!(feature = "mirror") {
        expect(&["mirror"], 2, "mirror needs --database URL");
    } else {
        expect(&["mirror"], 1, "build it with `--features mirror`");
    }
}

#[test]
fn variables_set_options_and_the_command_line_wins() {
    let dir = Dir::new();
    let variables = [
        ("CRDT_HOST_DATA", &*dir.join("data")),
        ("CRDT_HOST_HTTP", "127.0.0.1:0"),
        ("CRDT_HOST_NAME", "tokyo"),
        ("CRDT_HOST_REVOKE", "a, b"),
        ("CRDT_HOST_FEW_LINKS", "true"),
        ("CRDT_HOST_NAEM", "x"),
    ];
    let host = Host::spawn(program(&["--name", "oslo"]).envs(variables));
    let status = host.get("/status");
    assert_eq!((&status["name"], &status["revoked"]), (&"oslo".into(), &serde_json::json!(["a", "b"])));
    assert!(dir.0.join("data/documents.redb").exists() && host.log().contains("CRDT_HOST_NAEM"));
    let (code, text) = run_command(program(&["check"]).envs(variables).env("CRDT_HOST_MAX_RATE", "fast"));
    assert!(code == 2 && text.contains("CRDT_HOST_MAX_RATE"), "{text}");
}

#[test]
fn a_second_token_gives_a_warning_and_contradicting_rights_give_an_error() {
    let dir = Dir::new();
    let file = dir.join("tokens");
    assert!(!expect(&["token", "--tokens", &file, "ann", "a/=read"], 0, "").contains("warning"));
    expect(&["token", "--tokens", &file, "ann", "a/=read"], 0, "older tokens of ann stay valid");
    expect(&["token", "--tokens", &file, "bob", "a/=read", "a/*=write"], 1, "two different permissions");
    assert_eq!(fs::read_to_string(file).unwrap().lines().count(), 2);
}

#[test]
fn a_token_on_the_command_line_replaces_both_variables() {
    let dir = Dir::new();
    let (tokens, right, wrong) = (dir.join("tokens"), dir.join("right"), dir.join("wrong"));
    let secret = token(&tokens, "ann", &["operator"]);
    fs::write(&right, &secret).unwrap();
    fs::write(&wrong, "wrong").unwrap();
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    for variable in ["CRDT_HOST_TOKEN", "CRDT_HOST_TOKEN_FILE"] {
        let status = |more: &[&str]| {
            run_command(program(&[&["status", "--url", &host.url()], more].concat()).env(variable, &wrong)).0
        };
        assert_eq!(
            [status(&[]), status(&["--token", &secret]), status(&["--token-file", &right])],
            [1, 0, 0]
        );
    }
}

#[test]
fn an_empty_store_file_prevents_startup() {
    let dir = Dir::new();
    fs::write(dir.join("documents.redb"), "").unwrap();
    let options = ["--data", &dir.join(""), "--http", "127.0.0.1:0"];
    expect(&options, 1, "documents.redb has 0 bytes");
    expect(&[&["doctor"], &options[..]].concat(), 1, "documents.redb has 0 bytes");
}

#[test]
fn certificates_are_added_and_renewed_in_the_cluster_of_their_directory() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    let load = |name| Identity::load(&certs, name).unwrap();
    expect(&["certs", "--dir", &certs, "--cluster", "shop", "tokyo"], 0, "made");
    let first = load("tokyo");
    expect(&["certs", "--dir", &certs, "tokyo", "oslo"], 0, "tokyo: kept");
    assert_eq!((load("tokyo").cert_pem(), load("oslo").cluster()), (first.cert_pem(), "shop"));
    expect(&["certs", "--dir", &certs, "--renew", "tokyo"], 0, "renewed");
    assert_ne!(load("tokyo").cert_pem(), first.cert_pem());
    for file in ["tokyo.pem", "tokyo.key", "oslo.pem", "oslo.key"] {
        fs::remove_file(dir.0.join("certs").join(file)).unwrap();
    }
    expect(&["certs", "--dir", &certs, "tokyo"], 0, "cluster shop");
    expect(&["certs", "--dir", &certs, "--renew", "ca"], 1, "authority");
    let ca = dir.0.join("certs/ca.pem");
    fs::write(&ca, format!("\u{feff}{}", fs::read_to_string(&ca).unwrap())).unwrap();
    expect(&["certs", "--dir", &certs, "lima"], 1, "ca.pem and ca.key in ");
}

#[test]
fn a_renewal_without_space_keeps_the_old_certificate_and_key() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    expect(&["certs", "--dir", &certs, "tokyo"], 0, "made");
    let old = Identity::load(&certs, "tokyo").unwrap();
    let mut renew = Command::new("sh");
    renew.args(["-c", r#"trap "" XFSZ; ulimit -f 0; exec "$@""#, "sh", env!("CARGO_BIN_EXE_crdt-host")]);
    let (code, messages) = run_command(renew.args(["certs", "--dir", &certs, "--renew", "tokyo"]));
    assert_eq!(code, 1, "{messages}");
    assert_eq!(Identity::load(&certs, "tokyo").unwrap().cert_pem(), old.cert_pem());
    assert_eq!(fs::read_dir(&certs).unwrap().count(), 4);
}

#[test]
fn the_doctor_checks_peers_and_limits() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let doctor = ["check", "--data", &dir.join("data"), "--http", "127.0.0.1:0"];
    let silent = silent.local_addr().unwrap().to_string();
    let peers = ["--peer", &host.peer_addr, "--peer", &silent, "--max-frame", "5"];
    let text = expect(&[&doctor[..], &peers].concat(), 1, "2 checks failed");
    for line in
        [format!("ok   peer: {}", host.peer_addr), format!("FAIL peer: {silent}"), "FAIL options".to_owned()]
    {
        assert!(text.contains(&line), "{text}");
    }
    assert!(!dir.0.join("data").exists());
}

#[test]
fn the_doctor_names_an_address_that_cannot_reach_a_peer() {
    let dir = Dir::new();
    let doctor = ["doctor", "--data", &dir.join("data"), "--http", "127.0.0.1:0", "--peer", "[::1]:9"];
    expect(&doctor, 1, "a host that listens on 127.0.0.1 cannot reach [::1]:9");
}

#[test]
fn the_doctor_reaches_a_peer_at_an_ipv4_mapped_address() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let peer = host.peer_addr.replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let text =
        expect(&["doctor", "--data", &dir.join("data"), "--http", "127.0.0.1:0", "--peer", &peer], 0, "");
    assert!(text.contains(&format!("answers at {}", host.peer_addr)), "{text}");
}

#[test]
fn the_doctor_finds_a_data_folder_that_cannot_be_made() {
    let dir = Dir::new();
    fs::write(dir.join("file"), "").unwrap();
    let text = expect(&["doctor", "--data", &dir.join("file/data"), "--http", "127.0.0.1:0"], 1, "failed");
    assert!(text.contains("FAIL data:") && text.contains("is not a directory"), "{text}");
}

#[test]
fn a_stolen_host_is_retired_and_stays_revoked_after_a_restart() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    expect(&["certs", "--dir", &certs, "tokyo", "oslo"], 0, "");
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name], more].concat())
    };
    let state_of_oslo = |host: &Host| {
        let table = run_command(&mut program(&["status", "--url", &host.url()])).1;
        table.lines().find_map(|line| Some(line.strip_prefix("oslo")?.split_whitespace().next()?.to_owned()))
    };
    let tokyo = start("tokyo", &["--allow-from", "127.0.0.0/8"]);
    let oslo = start("oslo", &["--peer", &format!("tokyo@{}", tokyo.peer_addr)]);
    until("the link", || state_of_oslo(&tokyo).as_deref() == Some("linked"));
    expect(&["retire", "--url", &tokyo.url(), "--gone-for-good", "oslo"], 1, "is running");
    expect(&["revoke", "--url", &tokyo.url(), "oslo"], 0, "refuses oslo");
    assert_eq!(state_of_oslo(&tokyo).as_deref(), Some("revoked"));
    drop(oslo);
    until("the end of the link", || tokyo.get("/status")["connections"]["open"] == 0);
    expect(&["retire", "--url", &tokyo.url(), "--gone-for-good", "oslo"], 0, "retired");
    assert_eq!(state_of_oslo(&tokyo), None);
    assert!(tokyo.stop());

    let tokyo = start("tokyo", &["--only-peers"]);
    assert_eq!(tokyo.get("/status")["revoked"], serde_json::json!(["oslo"]));
    expect(&["reinstate", "--url", &tokyo.url(), "oslo"], 0, "accepts oslo");
    assert_eq!(fs::read_to_string(dir.join("tokyo/revoked.txt")).unwrap(), "");
}
