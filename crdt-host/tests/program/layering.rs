//! Checks the layering: a module may use only the layers listed before it in its parent module's docs.

#[path = "../../../crdt-sync/tests/layering/scanner.rs"]
mod scanner;

use std::path::{Path, PathBuf};

use scanner::{check_layers, modules, used};

fn source_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

#[test]
fn a_module_uses_only_the_layers_above_it_in_the_list_of_its_folder() {
    let src = source_dir();
    let checked = check_layers(&src, &src);
    assert!(checked.contains(""), "lib.rs lists no layers");
    for (module, _) in modules(&src, &src.join("http")).iter().filter(|(module, _)| module.len() > 1) {
        let folder = module[..module.len() - 1].join("/");
        assert!(checked.contains(&folder), "{folder}/mod.rs lists no layers");
    }
}

/// A re-export would hide an item's layer from the test above.
#[test]
fn the_http_module_does_not_use_its_own_re_exports() {
    let src = source_dir();
    let all = modules(&src, &src.join("http"));
    for (module, code) in &all {
        for path in used(module, code).iter().filter(|path| path.len() > 1 && path[0] == "http") {
            let is_module = all.iter().any(|(module, _)| *module == path[..2]);
            assert!(is_module, "{} uses the re-export {}", module.join("::"), path.join("::"));
        }
    }
}
