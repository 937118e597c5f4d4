//! Settings that are valid, but probably a mistake.

use std::fs;

use crate::{Dir, Host, expect, token};

const WARNING: &str = "a prefix is probably a mistake";

#[test]
fn a_host_starts_with_a_warning_for_a_suspicious_placement_prefix() {
    let suspicious = [
        "am/ us/",
        "am/,us/",
        "am/;us/",
        "am/|us/",
        "\"am/\"",
        "'am/'",
        "“am/”",
        "/am/",
        "./am/",
        "am\\",
        "am%2F",
        "am/=",
        "{am}/",
        "^am/",
        "am/{user}/",
        "exact:am",
        "\u{200b}am/",
    ];
    let plausible = ["*", "am/", "am", "users/auth0|1/", "o'hara/", "a=b/", "東京/", "users/a%2Fb/", "v1.2/"];
    let dir = Dir::new();
    let (data, file) = (dir.join("data"), dir.join("placement"));
    let save = |prefixes: &[&str]| {
        let lines: String = prefixes.iter().map(|prefix| format!("{prefix} = host\n")).collect();
        fs::write(&file, lines + "host host http://localhost\n").unwrap();
    };
    let doctor = ["doctor", "--data", &data, "--http", "127.0.0.1:0", "--placement", &file];
    save(&plausible);
    assert!(!expect(&doctor, 0, "ok   placement").contains("warn"));
    save(&suspicious);
    let report = expect(&doctor, 0, "warn placement");
    assert_eq!(
        (report.matches(WARNING).count(), report.contains("ok   placement")),
        (suspicious.len(), false),
        "{report}"
    );
    let log = Host::start(data.as_ref(), &["--placement", &file]).log();
    assert!(log.matches(WARNING).count() == suspicious.len() && log.contains("am/ us/"), "{log}");
}

#[test]
fn the_doctor_warns_of_likely_typos_in_permissions_rules_and_options() {
    let dir = Dir::new();
    let [data, tokens, rules, secret] = ["data", "tokens", "rules", "secret"].map(|name| dir.join(name));
    token(
        &tokens,
        "ann",
        &["*=read", "/secret/=none", "users/{user}/=write", "u/${user}/=read", "exact:a,b=read"],
    );
    fs::write(&rules, r#"{"documents": {"a/ b/": {}, "users/{user}/": {}, "exact:a b": {}, "c/*": {}}}"#)
        .unwrap();
    fs::write(&secret, [b'x'; 32]).unwrap();
    let files =
        ["doctor", "--data", &data, "--tokens", &tokens, "--rules", &rules, "--jwt-secret-file", &secret];
    let extra_args = "--http 127.0.0.1:0 --jwt-issuer a --jwt-audience b --jwt-rights a/=read,b/=read --revoke x,y --name a --name b";
    let report = expect(&[&files[..], &extra_args.split(' ').collect::<Vec<_>>()].concat(), 0, "");
    for part in [
        "warn users",
        "/secret/",
        "warn rules",
        "a/ b/",
        "warn jwt",
        "values of --revoke",
        "--name is given twice",
    ] {
        assert!(report.contains(part), "{part}: {report}");
    }
    assert_eq!(report.matches(WARNING).count(), 4, "{report}");
}
