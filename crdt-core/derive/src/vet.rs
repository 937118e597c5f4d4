//! Generates the methods that validate entries from client replicas.

use proc_macro2::TokenStream;
use quote::quote;

use crate::expand::{names, parts};
use crate::parse::Struct;

pub(crate) fn vet(of: &Struct) -> TokenStream {
    let krate = &of.krate;
    let [entry, ..] = names(of);
    let (names, variants, calls) = parts(of);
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
