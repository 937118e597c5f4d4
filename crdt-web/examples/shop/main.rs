//! The Rust type of `docs/browser/guide.md`. It exists only in browsers, so this program does nothing.
//!
//! Check it with `cargo clippy -p crdt-web --examples --target wasm32-unknown-unknown`.

/// The code of the guide.
#[cfg(target_arch = "wasm32")]
pub mod shop;

fn main() {}
