//! Architecture tests: the protocol performs no I/O, and each module imports only the layers listed above it.
//!
//! A use of the clock, a socket or a thread in `proto` would make a run depend on more than its seed and its
//! inputs. A cycle of modules begins with one convenient `use`. Comments and test modules are not checked.

#[path = "layering/scanner.rs"]
mod scanner;

use std::path::{Path, PathBuf};

use scanner::{check_layers, code, modules, rust_files, used};

/// Identifiers that introduce I/O or nondeterminism, and so must not appear in `proto`.
const OUTSIDE: &[&str] = &[
    "tokio",
    "quinn",
    "std::net",
    "std::thread",
    "std::fs",
    "std::env",
    "Instant",
    "SystemTime",
    "SystemClock",
    "thread_rng",
    "rand::rng()",
    "rand::random(",
    "OsRng",
    "SysRng",
    "HashMap",
    "HashSet",
    "RandomState",
    "println!",
];

fn source_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("src")
}

#[test]
fn a_module_uses_only_the_layers_above_it_in_the_list_of_its_folder() {
    let src = source_dir();
    let checked = &check_layers(&src, &src.join("net")) | &check_layers(&src, &src.join("proto"));
    let protocol = ["proto", "proto/tombstones", "proto/multidoc", "proto/keepers", "proto/duties"];
    for folder in ["net", "net/api", "net/tasks", "net/document"].into_iter().chain(protocol) {
        assert!(checked.contains(folder), "{folder}/mod.rs lists no layers");
    }
}

#[test]
fn the_scan_sees_every_spelling() {
    let module = ["net", "link", "table"].map(str::to_owned);
    let code =
        "use super::super::hub::Hub; use crate::{net::{api::{self, Node},\n env,}, proto}; super::a::b();";
    let found: Vec<String> = used(&module, code).iter().map(|path| path.join("::")).collect();
    assert_eq!(
        found,
        ["net", "net::api", "net::api::Node", "net::env", "net::hub::Hub", "net::link::a::b", "proto"]
    );
}

#[test]
fn the_protocol_reaches_for_nothing_by_itself() {
    for (path, code) in modules(&source_dir(), &source_dir().join("proto")) {
        for outside in OUTSIDE {
            assert!(!code.contains(outside), "`{}` mentions `{outside}`", path.join("::"));
        }
        for upward in ["crate::net", "crate::sim", "crate::store"] {
            assert!(!code.contains(upward), "`{}` uses `{upward}`", path.join("::"));
        }
    }
}

#[test]
fn the_core_does_not_know_of_this_crate() {
    let core = source_dir().join("../../crdt-core/src");
    for file in rust_files(&core) {
        assert!(!code(&file).contains("crdt_sync"), "{} uses crdt_sync", file.display());
    }
}

#[test]
fn the_driver_and_the_simulator_do_not_know_of_each_other() {
    for (own, other) in [("net", "crate::sim"), ("sim", "crate::net")] {
        let dir = source_dir().join(own);
        for file in rust_files(&dir) {
            assert!(!code(&file).contains(other), "{} uses {other}", file.display());
        }
    }
}

#[test]
fn the_crate_root_is_only_a_door() {
    let code = code(&source_dir().join("lib.rs"));
    // The README is compiled as a doctest through an item that exists for nothing else.
    let code = code.split("#[cfg(doctest)]").next().unwrap_or_default();
    for item in ["fn ", "struct ", "enum ", "impl ", "trait ", "const ", "static "] {
        assert!(!code.contains(item), "lib.rs is for docs, lints and re-exports: move `{item}` away");
    }
}

#[test]
fn every_way_to_fail_names_tests_that_exist() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let table = std::fs::read_to_string(here.join("tests/FAILURES.md")).expect("the table is there");
    let rows = table.lines().filter_map(|line| line.strip_prefix("| ")?.split_once(" | "));
    let rows: Vec<(u32, &str)> = rows.filter_map(|(number, row)| Some((number.parse().ok()?, row))).collect();
    assert!(rows.len() >= 33 && rows.is_sorted(), "rows stay, and are in order");
    for (number, row) in rows {
        let tests = row.split('`').filter_map(|words| words.split_once(".rs::"));
        let mut named = 0;
        for (file, test) in tests {
            let text = std::fs::read_to_string(here.join(format!("{file}.rs"))).unwrap_or_default();
            let (before, _) = text.split_once(&format!("fn {test}()")).unwrap_or_default();
            let mut above =
                before.trim_end().lines().rev().map(str::trim).take_while(|line| !line.is_empty());
            let is_test = above.any(|line| line.starts_with("#[") && line.contains("test"));
            assert!(is_test, "{number}: there is no test {file}.rs::{test}");
            named += 1;
        }
        assert!(named > 0, "{number} names no test");
    }
}
