//! Generates the methods for an undo.

use proc_macro2::TokenStream;
use quote::quote;

use crate::expand::{names, parts};
use crate::parse::Struct;

/// Generates the methods that take back a change.
pub(crate) fn undo(of: &Struct) -> TokenStream {
    let krate = &of.krate;
    let ([entry, ..], (names, variants, calls)) = (names(of), parts(of));
    quote! {
        fn take_back(editor: &Self::Editor<'_>, change: &#krate::view::Change<'_, Self>) {
            #(#calls::take_back(&editor.#names, &change.part(|of| ::core::option::Option::Some(&of.#names)));)*
        }

        fn standing(
            view: ::core::option::Option<&Self>,
            entry: &Self::Entry,
            dot: #krate::Dot,
        ) -> #krate::view::Standing {
            match entry {
                #(#entry::#variants(entry) => #calls::standing(view.map(|view| &view.#names), entry, dot),)*
                #entry::Unknown(_) => ::core::default::Default::default(),
            }
        }

        fn rename_items(entry: &mut Self::Entry, dot: #krate::Dot, names: &#krate::view::Renames) {
            match entry {
                #(#entry::#variants(entry) => #calls::rename_items(entry, dot, names),)*
                #entry::Unknown(_) => {}
            }
        }
    }
}
