//! The procedural macro `#[derive(Crdt)]`, which composes a CRDT from a struct whose fields are CRDTs.
//!
//! `crdt_core` re-exports and documents it as `crdt_core::Crdt`.

mod expand;
mod parse;
mod runs;
mod serde_name;
mod set_from;
mod undo;
mod vet;
mod wire;

use proc_macro::TokenStream;

/// The package `crdt-core-derive` implements this macro, and `crdt_core::Crdt` documents it.
#[proc_macro_derive(Crdt, attributes(crdt))]
pub fn derive_crdt(input: TokenStream) -> TokenStream {
    let input = syn::parse_macro_input!(input as syn::DeriveInput);
    let expanded = parse::Struct::try_from(input).map(|parsed| expand::expand(&parsed));
    expanded.unwrap_or_else(syn::Error::into_compile_error).into()
}
