//! The layers of the state machine. They all add methods to `Machine`, so one can call another without an import.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::scanner::{code, layers, modules};
use super::source_dir;

/// Starts the paragraph in which a layer lists its exceptions.
const EXCEPTIONS: &str = "//! It uses from later layers:";
/// The expressions that stand for the machine in its methods.
const RECEIVERS: [&str; 6] = ["self.", "Self::", "this.", "machine.", "erased().", "erased_mut()."];

fn machine_dir() -> PathBuf {
    source_dir().join("proto/machine")
}

/// Returns the path of the file that documents a layer.
fn root_file(layer: &str) -> PathBuf {
    let folder = machine_dir().join(layer);
    if folder.is_dir() { folder.join("mod.rs") } else { folder.with_extension("rs") }
}

/// Returns the identifier after each occurrence of `prefix`.
fn names_after<'a>(code: &'a str, prefix: &'a str) -> impl Iterator<Item = String> + 'a {
    let is_part = |c: &char| c.is_alphanumeric() || *c == '_';
    code.split(prefix).skip(1).map(move |rest| rest.chars().take_while(is_part).collect())
}

/// Returns the `impl` blocks of `Machine` in a layer.
fn machine_blocks(layer: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    for (path, code) in modules(&source_dir(), &machine_dir()) {
        if path.get(2).is_some_and(|name| name == layer) {
            let all = code.split("\nimpl").skip(1).filter_map(|rest| Some(rest.split_once("\n}")?.0));
            blocks.extend(all.filter(|block| header(block).contains(" Machine")).map(str::to_owned));
        }
    }
    blocks
}

fn header(block: &str) -> &str {
    block.lines().next().unwrap_or_default()
}

/// Returns the lines between the braces of a struct, or `None` if the code does not define it.
fn struct_body<'a>(code: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = [" {", "<"].iter().find_map(|next| code.split_once(&format!("struct {name}{next}")))?;
    Some(rest.split_once('\n')?.1.split_once("\n}")?.0)
}

/// Returns each field of `Machine` whose type this layer defines, with the body of that type.
fn state_of(layer: &str) -> Vec<(String, String)> {
    let root = code(&machine_dir().join("mod.rs"));
    let own = code(&root_file(layer));
    let lines = struct_body(&root, "Machine").expect("mod.rs defines the machine").lines();
    let fields = lines.filter_map(|line| line.trim().strip_suffix(',')?.split_once(": "));
    fields.filter_map(|(field, of)| Some((field.to_owned(), struct_body(&own, of)?.to_owned()))).collect()
}

/// Maps each method and each field of a layer to the position of that layer.
fn owners(layers: &[String]) -> BTreeMap<String, usize> {
    let mut owners = BTreeMap::new();
    for (position, layer) in layers.iter().enumerate() {
        for block in machine_blocks(layer).iter().filter(|block| !header(block).contains(" for ")) {
            owners.extend(names_after(block, " fn ").map(|method| (method, position)));
        }
        owners.extend(state_of(layer).into_iter().map(|(field, _)| (field, position)));
        if layer == "membership" {
            owners.extend(["members", "roster"].map(|table| (table.to_owned(), position)));
        }
    }
    owners
}

fn listed_exceptions(layer: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(root_file(layer)).expect("a source can be read");
    let (_, rest) = text.split_once(EXCEPTIONS).unwrap_or_default();
    let (list, _) = rest.split_once('.').unwrap_or_default();
    list.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn a_layer_of_the_machine_lists_exactly_the_names_that_it_uses_from_later_layers() {
    let layers = layers(&machine_dir().join("mod.rs"));
    let owners = owners(&layers);
    let mut differences = Vec::new();
    for (position, layer) in layers.iter().enumerate() {
        let code = machine_blocks(layer).concat();
        // The formatter can break a line before each dot.
        let code = code.lines().map(str::trim_start).collect::<Vec<_>>().join("\n").replace("\n.", ".");
        let names = RECEIVERS.iter().flat_map(|receiver| names_after(&code, receiver));
        let used: BTreeSet<String> = names.filter(|name| owners.get(name) > Some(&position)).collect();
        if used != listed_exceptions(layer) {
            differences.push(format!("{layer} uses {used:?}"));
        }
    }
    assert!(differences.is_empty(), "the lists after {EXCEPTIONS:?} are wrong: {differences:#?}");
}

#[test]
fn each_folder_of_the_machine_keeps_its_state_private() {
    for layer in layers(&machine_dir().join("mod.rs")) {
        let state = state_of(&layer);
        let is_stateless = !machine_dir().join(&layer).is_dir() || layer == "named_documents";
        assert_eq!(state.len(), usize::from(!is_stateless), "the fields of {layer} in `Machine`");
        for (field, body) in state {
            let is_exposed = body.lines().any(|line| line.trim_start().starts_with("pub"));
            assert!(!is_exposed, "`{field}` exposes a field to other layers");
        }
    }
}
