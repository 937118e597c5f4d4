//! Generates the methods that handle a run of consecutive entries at once.

use proc_macro2::TokenStream;
use quote::quote;

use crate::expand::{companion_names, field_parts};
use crate::parse::Struct;

pub(crate) fn runs(input: &Struct) -> TokenStream {
    let methods = [batch_methods(input), text_run_methods(input)];
    quote!(#(#methods)*)
}

/// Generates the methods that add, remove and copy several entries.
fn batch_methods(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let [entry, slot, ..] = companion_names(input);
    let (names, variants, calls) = field_parts(input);
    quote! {
        fn is_same_slot(one: Self::Slot, other: Self::Slot) -> bool {
            match (one, other) {
                #((#slot::#variants(one), #slot::#variants(other)) => #calls::is_same_slot(one, other),)*
                _ => false,
            }
        }

        fn joins(one: &Self::Entry, next: &Self::Entry) -> bool {
            match (one, next) {
                #((#entry::#variants(one), #entry::#variants(next)) => #calls::joins(one, next),)*
                _ => false,
            }
        }

        fn take_in_run(
            &mut self,
            at: &mut #krate::view::At<'_>,
            first: #krate::view::LocalDot,
            run: &mut dyn ::core::iter::Iterator<Item = &Self::Entry>,
        ) -> Self::Slot {
            let mut run = ::core::iter::Iterator::peekable(run);
            match run.peek() {
                #(::core::option::Option::Some(#entry::#variants(_)) => {
                    let entries = ::core::iter::Iterator::filter_map(run, |entry| match entry {
                        #entry::#variants(entry) => ::core::option::Option::Some(entry),
                        _ => ::core::option::Option::None,
                    });
                    let mut entries = entries;
                    #slot::#variants(#calls::take_in_run(&mut self.#names, at, first, &mut entries))
                })*
                _ => ::core::unreachable!("entries of unknown fields are added one by one"),
            }
        }

        fn take_out_run(
            &mut self,
            at: &mut #krate::view::At<'_>,
            first: #krate::view::LocalDot,
            count: ::core::primitive::u64,
            slot: Self::Slot,
        ) {
            match slot {
                #(#slot::#variants(slot) => #calls::take_out_run(&mut self.#names, at, first, count, slot),)*
                #slot::Unknown => at.release(first),
            }
        }

        fn run_at(
            &self,
            at: #krate::view::Look<'_>,
            first: #krate::view::LocalDot,
            count: ::core::primitive::u64,
            slot: Self::Slot,
            each: &mut dyn ::core::ops::FnMut(Self::Entry),
        ) {
            match slot {
                #(#slot::#variants(slot) => {
                    let each = &mut |entry| each(#entry::#variants(entry));
                    #calls::run_at(&self.#names, at, first, count, slot, each);
                })*
                #slot::Unknown => each(#entry::Unknown(at.kept(first))),
            }
        }
    }
}

/// Generates the methods for entries that represent a run of characters.
fn text_run_methods(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let [entry, slot, ..] = companion_names(input);
    let (names, variants, calls) = field_parts(input);
    quote! {
        fn run_entry(
            &self,
            at: #krate::view::Look<'_>,
            first: #krate::view::LocalDot,
            count: ::core::primitive::u64,
            slot: Self::Slot,
        ) -> ::core::option::Option<Self::Entry> {
            match slot {
                #(#slot::#variants(slot) => ::core::option::Option::Some(
                    #entry::#variants(#calls::run_entry(&self.#names, at, first, count, slot)?),
                ),)*
                #slot::Unknown => ::core::option::Option::None,
            }
        }

        fn positioned(entry: &Self::Entry) -> ::core::option::Option<#krate::view::Positioned<'_>> {
            match entry {
                #(#entry::#variants(entry) => #calls::positioned(entry),)*
                #entry::Unknown(_) => ::core::option::Option::None,
            }
        }

        fn characters_mut(entry: &mut Self::Entry) -> ::core::option::Option<&mut #krate::view::Characters> {
            match entry {
                #(#entry::#variants(entry) => #calls::characters_mut(entry),)*
                #entry::Unknown(_) => ::core::option::Option::None,
            }
        }
    }
}
