//! The protocol reaches for nothing by itself, and modules use only the layers above them.
//!
//! A use of the clock, a socket or a thread in `proto` would make a run depend on more than its seed and its
//! inputs. A cycle of modules begins with one convenient `use`. Comments and test modules are not checked.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Names that would make a run depend on its machine.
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

fn rust_files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).expect("the source directory can be listed");
    let paths = entries.map(|entry| entry.expect("a directory entry can be read").path());
    let mut files: Vec<PathBuf> = paths
        .flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect();
    files.sort();
    files
}

/// A source without comments and without the test module at its end.
fn code(file: &Path) -> String {
    let text = std::fs::read_to_string(file).expect("a source can be read");
    let text = text.split("#[cfg(test)]").next().unwrap_or_default();
    let lines = text.lines().map(|line| line.split("//").next().unwrap_or_default());
    lines.collect::<Vec<_>>().join("\n")
}

/// `src/proto/log/mod.rs` is `[proto, log]`, and `src/net/env.rs` is `[net, env]`.
fn module_path(file: &Path) -> Vec<String> {
    let below = file.strip_prefix(source_dir()).expect("a source of this crate").with_extension("");
    let parts = below.iter().map(|part| part.to_string_lossy().into_owned());
    parts.filter(|part| part != "mod").collect()
}

/// The sources in a folder that are not tests.
fn modules(dir: &Path) -> Vec<(Vec<String>, String)> {
    let modules = rust_files(dir).into_iter().map(|file| (module_path(&file), code(&file)));
    modules.filter(|(path, _)| path.last().is_some_and(|name| name != "tests")).collect()
}

/// Adds the paths of the tree at the start of `code`, such as `super::{a::B, c}`. Returns the code after it.
fn read_tree<'a>(code: &'a str, mut path: Vec<String>, found: &mut BTreeSet<Vec<String>>) -> &'a str {
    let code = code.trim_start();
    if let Some(mut rest) = code.strip_prefix('{') {
        loop {
            rest = read_tree(rest, path.clone(), found).trim_start();
            match rest.strip_prefix(',') {
                Some(more) => rest = more,
                None => return rest.strip_prefix('}').unwrap_or(rest),
            }
        }
    }
    let (name, rest) =
        code.split_at(code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(code.len()));
    match name {
        "crate" => path.clear(),
        "super" => drop(path.pop()),
        "" | "self" => {}
        name => path.push(name.to_owned()),
    }
    match rest.strip_prefix("::") {
        Some(rest) => read_tree(rest, path, found),
        None => {
            found.insert(path);
            rest
        }
    }
}

/// The paths in this crate that the source of a module names.
fn used(module: &[String], mut code: &str) -> BTreeSet<Vec<String>> {
    let mut found = BTreeSet::new();
    while let Some(at) = ["crate::", "super::"].iter().filter_map(|start| code.find(start)).min() {
        code = read_tree(&code[at..], module.to_vec(), &mut found);
    }
    found
}

/// The layers that a `mod.rs` lists in a comment, top first.
fn layers(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).expect("a source can be read");
    let items = text.lines().filter_map(|line| line.trim_start_matches(['/', '!']).strip_prefix(" - `"));
    items.filter_map(|item| Some(item.split_once("`:")?.0.to_owned())).collect()
}

#[test]
fn a_module_uses_only_the_layers_above_it_in_the_list_of_its_folder() {
    let (mut checked, mut wrong) = (BTreeSet::new(), Vec::new());
    for list in rust_files(&source_dir()).iter().filter(|file| file.ends_with("mod.rs")) {
        let (folder, layers) = (module_path(list), layers(list));
        if layers.is_empty() || !matches!(folder[0].as_str(), "net" | "proto") {
            continue;
        }
        let layer = |path: &[String]| {
            let name = path.strip_prefix(&folder[..])?.first()?;
            layers.iter().position(|layer| layer == name)
        };
        for (module, code) in modules(list.parent().unwrap()).iter().filter(|(path, _)| *path != folder) {
            assert!(layer(module).is_some(), "{} does not list {module:?}", list.display());
            let later = used(module, code).into_iter().filter(|path| layer(path) > layer(module));
            wrong.extend(later.map(|path| format!("{} uses {}", module.join("::"), path.join("::"))));
        }
        checked.insert(folder.join("/"));
    }
    assert!(wrong.is_empty(), "uses of a later layer: {wrong:#?}");
    for folder in ["net", "net/api", "net/tasks", "net/document", "proto", "proto/multidoc"] {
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
    for (path, code) in modules(&source_dir().join("proto")) {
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
