//! Architecture tests: the protocol performs no I/O, and each module imports only the layers listed above it.
//!
//! A use of the clock, a socket or a thread in `proto` would make a run depend on more than its seed and its
//! inputs. A cycle of modules begins with one convenient `use`. Comments and test modules are not checked.

#[path = "layering/machine.rs"]
mod machine;
#[path = "layering/scanner.rs"]
mod scanner;

use std::path::{Path, PathBuf};

use scanner::{check_layers, code, modules, rust_files, used};

/// Identifiers that introduce I/O or nondeterminism, and so must not appear in `proto`.
const FORBIDDEN_IN_PROTO: &[&str] = &[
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
    let checked: Vec<String> = ["proto", "net", "host", "standalone"]
        .iter()
        .flat_map(|top| check_layers(&src, &src.join(top)))
        .collect();
    let node = [
        "proto",
        "proto/machine",
        "proto/readiness",
        "net",
        "net/api",
        "net/tasks",
        "net/document",
        "standalone",
    ];
    let host = [
        "host",
        "host/proto",
        "host/proto/deletion",
        "host/proto/multidoc",
        "host/proto/replica_hosts",
        "host/proto/tasks",
        "host/net",
        "host/net/api",
        "host/net/tasks",
        "host/net/document",
    ];
    for folder in node.into_iter().chain(host).map(str::to_owned) {
        assert!(checked.contains(&folder), "{folder}/mod.rs lists no layers");
    }
}

#[test]
fn the_scanner_resolves_relative_and_nested_imports() {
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
fn the_protocol_is_deterministic_and_performs_no_io() {
    let src = source_dir();
    for (path, code) in ["proto", "host/proto"].iter().flat_map(|folder| modules(&src, &src.join(folder))) {
        for outside in FORBIDDEN_IN_PROTO {
            assert!(!code.contains(outside), "`{}` mentions `{outside}`", path.join("::"));
        }
        for upward in ["crate::net", "crate::sim", "crate::store", "host::net", "host::sim"] {
            assert!(!code.contains(upward), "`{}` uses `{upward}`", path.join("::"));
        }
    }
}

#[test]
fn the_core_does_not_depend_on_this_crate() {
    let core = source_dir().join("../../crdt-core/src");
    for file in rust_files(&core) {
        assert!(!code(&file).contains("crdt_sync"), "{} uses crdt_sync", file.display());
    }
}

#[test]
fn the_driver_and_the_simulator_do_not_import_each_other() {
    for (module, other) in
        [("net", "crate::sim"), ("sim", "crate::net"), ("host/net", "::sim::"), ("host/sim", "::net::")]
    {
        let dir = source_dir().join(module);
        for file in rust_files(&dir) {
            assert!(!code(&file).contains(other), "{} uses {other}", file.display());
        }
    }
}

/// A build without the feature `host` proves the same, but is too slow for each change.
#[test]
fn only_the_roots_of_the_folders_name_the_host() {
    let src = source_dir();
    for (path, code) in ["proto", "store", "net", "sim"].iter().flat_map(|top| modules(&src, &src.join(top)))
    {
        let is_root = path.len() == 1;
        assert!(is_root || !code.contains("crate::host"), "`{}` bypasses the seam", path.join("::"));
    }
}

#[test]
fn the_crate_root_defines_no_items() {
    let code = code(&source_dir().join("lib.rs"));
    // The README is compiled as a doctest through an item that exists for nothing else.
    let code = code.split("#[cfg(doctest)]").next().unwrap_or_default();
    for item in ["fn ", "struct ", "enum ", "impl ", "trait ", "const ", "static "] {
        assert!(!code.contains(item), "lib.rs is for docs, lints and re-exports: move `{item}` away");
    }
}

#[test]
fn every_failure_mode_cites_existing_tests() {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let list = std::fs::read_to_string(crate_dir.join("tests/FAILURES.md")).expect("the list is there");
    let rows = list.lines().filter_map(|line| line.split_once(". "));
    let rows: Vec<(u32, &str)> = rows.filter_map(|(number, row)| Some((number.parse().ok()?, row))).collect();
    assert!(rows.len() >= 33 && rows.is_sorted(), "rows stay, and are in order");
    for (number, row) in rows {
        let tests = row.split('`').filter_map(|words| words.split_once(".rs::"));
        let mut cited_tests = 0;
        for (file, test) in tests {
            let text = std::fs::read_to_string(crate_dir.join(format!("{file}.rs"))).unwrap_or_default();
            let (before, _) = text.split_once(&format!("fn {test}()")).unwrap_or_default();
            let mut above =
                before.trim_end().lines().rev().map(str::trim).take_while(|line| !line.is_empty());
            let is_test = above.any(|line| line.starts_with("#[") && line.contains("test"));
            assert!(is_test, "{number}: there is no test {file}.rs::{test}");
            cited_tests += 1;
        }
        assert!(cited_tests > 0, "{number} names no test");
    }
}
