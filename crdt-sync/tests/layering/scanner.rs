//! Reads the imports of a crate, and compares them with its lists of layers. The tests of `crdt-host` use it too.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Returns the sorted paths of all Rust files in `dir` and its subdirectories.
pub(crate) fn rust_files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).expect("the source directory can be listed");
    let paths = entries.map(|entry| entry.expect("a directory entry can be read").path());
    let mut files: Vec<PathBuf> = paths
        .flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect();
    files.sort();
    files
}

/// Reads a source file, and strips its comments and its trailing test module.
pub(crate) fn code(file: &Path) -> String {
    let text = std::fs::read_to_string(file).expect("a source can be read");
    let text = text.split("#[cfg(test)]").next().unwrap_or_default();
    let lines = text.lines().map(|line| line.split("//").next().unwrap_or_default());
    lines.collect::<Vec<_>>().join("\n")
}

/// `src/proto/log/mod.rs` is `[proto, log]`, and `src/net/env.rs` is `[net, env]`.
fn module_path(src: &Path, file: &Path) -> Vec<String> {
    let relative = file.strip_prefix(src).expect("a source of this crate").with_extension("");
    let parts = relative.iter().map(|part| part.to_string_lossy().into_owned());
    parts.filter(|part| part != "mod" && part != "lib").collect()
}

/// Returns the module path and the code of each non-test module under `dir`.
pub(crate) fn modules(src: &Path, dir: &Path) -> Vec<(Vec<String>, String)> {
    let modules = rust_files(dir).into_iter().map(|file| (module_path(src, &file), code(&file)));
    modules.filter(|(path, _)| path.last().is_some_and(|name| name != "tests")).collect()
}

/// Adds the paths of the tree at the start of `code`, such as `super::{a::B, c}`. Returns the code after it.
fn parse_use_tree<'a>(code: &'a str, mut path: Vec<String>, found: &mut BTreeSet<Vec<String>>) -> &'a str {
    let code = code.trim_start();
    if let Some(mut rest) = code.strip_prefix('{') {
        loop {
            rest = parse_use_tree(rest, path.clone(), found).trim_start();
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
        Some(rest) => parse_use_tree(rest, path, found),
        None => {
            found.insert(path);
            rest
        }
    }
}

/// Returns the `crate::` and `super::` paths in a module's code, resolved from the crate root.
pub(crate) fn used(module: &[String], mut code: &str) -> BTreeSet<Vec<String>> {
    let mut found = BTreeSet::new();
    while let Some(at) = ["crate::", "super::"].iter().filter_map(|start| code.find(start)).min() {
        code = parse_use_tree(&code[at..], module.to_vec(), &mut found);
    }
    found
}

/// The layers that a `mod.rs` lists in a comment, top first.
pub(crate) fn layers(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).expect("a source can be read");
    let items = text.lines().filter_map(|line| line.trim_start_matches(['/', '!']).strip_prefix(" - `"));
    items.filter_map(|item| Some(item.split_once("`:")?.0.to_owned())).collect()
}

/// Asserts that each module uses only the layers above it, in each folder below `dir` that lists its layers.
/// Returns these folders.
pub(crate) fn check_layers(src: &Path, dir: &Path) -> BTreeSet<String> {
    let (mut checked, mut violations) = (BTreeSet::new(), Vec::new());
    for list in rust_files(dir).iter().filter(|file| file.ends_with("mod.rs") || file.ends_with("lib.rs")) {
        let (folder, layers) = (module_path(src, list), layers(list));
        if layers.is_empty() {
            continue;
        }
        let layer = |path: &[String]| {
            let name = path.strip_prefix(&folder[..])?.first()?;
            layers.iter().position(|layer| layer == name)
        };
        let inside = modules(src, list.parent().expect("a file is in a folder"));
        for (module, code) in inside.iter().filter(|(path, _)| *path != folder) {
            assert!(layer(module).is_some(), "{} does not list {module:?}", list.display());
            let later = used(module, code).into_iter().filter(|path| layer(path) > layer(module));
            violations.extend(later.map(|path| format!("{} uses {}", module.join("::"), path.join("::"))));
        }
        checked.insert(folder.join("/"));
    }
    assert!(violations.is_empty(), "uses of a later layer: {violations:#?}");
    checked
}
