//! Generates the methods for an undo.

use proc_macro2::TokenStream;
use quote::quote;

use crate::expand::{names, parts};
use crate::parse::Struct;

/// Generates the methods that take back a change.
pub(crate) fn undo(of: &Struct) -> TokenStream {
    let krate = &of.krate;
    let ([entry, ..], (names, variants, calls)) = (names(of), parts(of));
    let (take_back, standing) = match &of.undo {
        Some(module) => {
            (quote!(#module::take_back(editor, change);), quote!(#module::standing(view, entry, dot)))
        }
        None => (
            quote! {
                #(#calls::take_back(&editor.#names, &change.part(|of| ::core::option::Option::Some(&of.#names)));)*
            },
            quote! {
                match entry {
                    #(#entry::#variants(entry) => #calls::standing(view.map(|view| &view.#names), entry, dot),)*
                    #entry::Unknown(_) => ::core::default::Default::default(),
                }
            },
        ),
    };
    quote! {
        fn take_back(editor: &Self::Editor<'_>, change: &#krate::view::Change<'_, Self>) {
            #take_back
        }

        fn standing(
            view: ::core::option::Option<&Self>,
            entry: &Self::Entry,
            dot: #krate::Dot,
        ) -> #krate::view::Standing {
            #standing
        }

        fn rename_items(entry: &mut Self::Entry, dot: #krate::Dot, names: &#krate::view::Renames) {
            match entry {
                #(#entry::#variants(entry) => #calls::rename_items(entry, dot, names),)*
                #entry::Unknown(_) => {}
            }
        }
    }
}
