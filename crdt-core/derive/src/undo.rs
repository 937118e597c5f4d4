//! Generates the methods for an undo.

use proc_macro2::TokenStream;
use quote::quote;

use crate::expand::{companion_names, field_parts, select_fields};
use crate::parse::Struct;

/// Generates the methods that undo a change.
///
/// If the change created the struct and other replicas have written to it since, the undo keeps the required fields.
/// Removing them would hide the struct, including those writes.
pub(crate) fn undo(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let [entry, ..] = companion_names(input);
    let (names, variants, calls) = field_parts(input);
    let (required, required_calls) = select_fields(input, true);
    let (others, other_calls) = select_fields(input, false);
    let take_back_required = (!required.is_empty()).then(|| {
        quote! {
            let change = change.__keeping_firsts(false #(|| !#other_calls::reads_empty(&editor.#others))*);
            #(#required_calls::take_back(&editor.#required, &change.part(|of| ::core::option::Option::Some(&of.#required)));)*
        }
    });
    let is_new =
        quote!(.__or_first(view.is_none_or(|view| true #(&& #other_calls::is_empty(&view.#others))*)));
    let firsts = input.fields.iter().map(|field| field.is_required.then_some(&is_new));
    quote! {
        fn take_back(editor: &Self::Editor<'_>, change: &#krate::view::Change<'_, Self>) {
            #(#other_calls::take_back(&editor.#others, &change.part(|of| ::core::option::Option::Some(&of.#others)));)*
            #take_back_required
        }

        fn standing(
            view: ::core::option::Option<&Self>,
            entry: &Self::Entry,
            dot: #krate::Dot,
        ) -> #krate::view::Standing {
            match entry {
                #(#entry::#variants(entry) => #calls::standing(view.map(|view| &view.#names), entry, dot)#firsts,)*
                #entry::Unknown(entry) => #krate::view::Standing::__unknown(entry),
            }
        }

        fn containers(
            &self,
            entry: &Self::Entry,
            dot: #krate::Dot,
            each: &mut dyn ::core::ops::FnMut(#krate::view::Container),
        ) {
            match entry {
                #(#entry::#variants(entry) => #calls::containers(&self.#names, entry, dot, each),)*
                #entry::Unknown(_) => {}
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
