//! Writes the JavaScript bindings of a WebAssembly module: `crdt-web-bindgen MODULE.wasm FOLDER`.
//!
//! The tool `wasm-bindgen` does the same, but it takes minutes to install. This program also makes the compressed module
//! smaller.

mod order;

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

use wasm_bindgen_cli_support::Bindgen;

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let (Some(module), Some(folder), None) = (arguments.next(), arguments.next(), arguments.next()) else {
        eprintln!("usage: crdt-web-bindgen MODULE.wasm FOLDER");
        return ExitCode::from(2);
    };
    if let Err(error) = bind(&module, Path::new(&folder)) {
        eprintln!("cannot bind {module}: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn bind(module: &str, folder: &Path) -> Result<(), Box<dyn Error>> {
    let mut bindgen = Bindgen::new();
    bindgen.web(true)?.input_path(module).typescript(true).remove_producers_section(true);
    // The module is stripped, so this section would name only the generated functions.
    bindgen.remove_name_section(true);
    bindgen.generate(folder).map_err(|error| format!("{error:#}"))?;
    let file = folder.join(format!("{}_bg.wasm", bindgen.stem()?));
    Ok(fs::write(&file, order::reordered(&fs::read(&file)?)?)?)
}
