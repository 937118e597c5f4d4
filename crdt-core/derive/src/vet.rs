//! Generates the methods that validate entries from client replicas.

use proc_macro2::TokenStream;
use quote::quote;

use crate::expand::{companion_names, field_parts};
use crate::parse::Struct;

pub(crate) fn vet(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let [entry, ..] = companion_names(input);
    let (names, variants, calls) = field_parts(input);
    quote! {
        fn vet(
            view: ::core::option::Option<&Self>,
            entry: &Self::Entry,
            dot: #krate::Dot,
            of: #krate::view::Vetting<'_>,
        ) -> ::core::result::Result<(), #krate::view::Flaw> {
            match entry {
                #(#entry::#variants(entry) => #calls::vet(view.map(|view| &view.#names), entry, dot, of),)*
                #entry::Unknown(_) => of.unknown_field(),
            }
        }

        fn opaque(entry: &Self::Entry) -> ::core::option::Option<&#krate::view::Opaque> {
            match entry {
                #(#entry::#variants(_) => ::core::option::Option::None,)*
                #entry::Unknown(entry) => ::core::option::Option::Some(entry),
            }
        }
    }
}
