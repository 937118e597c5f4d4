//! A pattern must say whether it is one name or a prefix, wherever it appears.

use std::fs;

use serde_json::json;

use crate::sign_in::{CLAIMS, signed, start};
use crate::{Dir, Host, expect, token, until};

const PERMISSIONS: [&str; 2] = ["`exact:boards/4=write`", "`boards/4*=write`"];
const PATTERNS: [&str; 2] = ["`exact:boards/4`", "`boards/4*`"];

#[track_caller]
fn assert_shows(error: &str, spellings: [&str; 2]) {
    assert!(spellings.iter().all(|spelling| error.contains(spelling)), "{error}");
}

#[test]
fn an_ambiguous_pattern_in_a_file_or_an_option_fails_the_start_and_shows_both_spellings() {
    let dir = Dir::new();
    let [data, tokens, rules, secret] = ["data", "tokens", "rules", "secret"].map(|name| dir.join(name));
    assert_shows(&expect(&["token", "--tokens", &tokens, "ann", "boards/4=write"], 1, ""), PERMISSIONS);
    assert!(!fs::exists(&tokens).unwrap());

    fs::write(&tokens, format!("ann {} *=read boards/4=write\n", "ab".repeat(32))).unwrap();
    fs::write(&rules, r#"{"documents": {"boards/4": {}}}"#).unwrap();
    fs::write(&secret, [b'x'; 32]).unwrap();
    let jwt = [&CLAIMS[..], &["--jwt-secret-file", &secret, "--jwt-rights", "boards/4=write"]].concat();
    let mut cases = vec![(vec!["--tokens", &tokens], PERMISSIONS), (jwt, PERMISSIONS)];
    cases.push((vec!["--rules", &rules], PATTERNS));
    if cfg!(feature = "yjs") {
        cases.push((vec!["--yjs", "boards/4"], PATTERNS));
        cases.push((vec!["--yjs", "boards/", "--yjs-keep-removed", "boards/4"], PATTERNS));
    }
    for (options, spellings) in cases {
        for command in [&["doctor"][..], &[]] {
            let arguments = [command, &["--data", &data, "--http", "127.0.0.1:0"], &options].concat();
            assert_shows(&expect(&arguments, 1, "ambiguous"), spellings);
        }
    }
}

#[test]
fn a_signed_token_with_an_ambiguous_pattern_is_rejected_and_each_spelling_opens_its_names() {
    let dir = Dir::new();
    let host = start(&dir, &[]);
    let put = |rights: &str, name: &str| {
        host.request_as(&signed(&json!({ "rights": rights })), &format!("PUT /documents/{name}"), "1")
    };
    for rights in ["boards/4=write", "boards/=read boards/4=write"] {
        let (status, error) = put(rights, "boards/4");
        assert_eq!(status, 401, "{error}");
        assert_shows(&error, PERMISSIONS);
    }
    let statuses = |rights| ["boards/4", "boards/42", "boards/4/cards"].map(|name| put(rights, name).0);
    assert_eq!(statuses("exact:boards/4=write"), [200, 404, 404]);
    assert_eq!(statuses("boards/4/=write"), [404, 404, 200]);
    assert_eq!(statuses("boards/4*=write"), [200, 200, 200]);
}

#[test]
fn a_reloaded_token_file_with_an_ambiguous_pattern_opens_nothing() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let ann = token(&tokens, "ann", &["exact:boards/4=write"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    fs::write(&tokens, fs::read_to_string(&tokens).unwrap().replace("exact:", "")).unwrap();
    host.signal("-HUP");
    let put = |name: &str| host.request_as(&ann, &format!("PUT /documents/{name}"), "1").0;
    until("the error", || {
        assert_eq!(put("boards/42"), 404);
        host.log().contains(PERMISSIONS[0])
    });
    assert_eq!([put("boards/4"), put("boards/42")], [200, 404]);
}
