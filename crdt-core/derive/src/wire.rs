//! Generates the encoding of a struct.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote};

use crate::expand::{bounded_generics, companion_names, field_parts};
use crate::parse::{Member, Struct, display_name};

/// Generates `Wire`. An entry is the tag of its field, then the length of its content unless the length is
/// known, then the content.
///
/// Generates nothing for a struct with borrowed values, such as `&'static str`, because they cannot be
/// decoded. A bound that fails because of a lifetime is a compile error. A bound that fails because of a
/// trait only disables the implementation.
pub(crate) fn wire(input: &Struct) -> TokenStream {
    let Struct { name, fields, krate, .. } = input;
    if fields.iter().any(|field| contains_reference(field.ty.to_token_stream())) {
        return TokenStream::new();
    }
    let generics = bounded_generics(input, &quote!(#krate::codec::Wire));
    let (impls, types, bounds) = generics.split_for_impl();
    let methods = [
        shape(input),
        encode_methods(input),
        decode_methods(input),
        skip_methods(input),
        tree_methods(input),
        text_methods(input),
    ];
    quote! {
        #krate::__if_codec! {
            #[automatically_derived]
            impl #impls #krate::codec::Wire for #name #types #bounds {
                #(#methods)*
            }
        }
    }
}

/// Returns the tag of each field, and the `Wire` implementation of its type.
fn tags(input: &Struct) -> (Vec<u32>, Vec<TokenStream>) {
    let krate = &input.krate;
    let fields = input.fields.iter();
    fields.map(|Member { tag, ty, .. }| (tag.number, quote!(<#ty as #krate::codec::Wire>))).unzip()
}

/// Generates the method that lists the fields.
fn shape(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let (tags, calls) = tags(input);
    let are_places = input.fields.iter().map(|field| field.tag.is_positional);
    let names = input.fields.iter().map(|field| display_name(&field.name));
    let required = input.fields.iter().filter(|field| field.is_required).map(|field| field.tag.number);
    quote! {
        fn shape() -> #krate::codec::Shape {
            #krate::codec::Shape::of_fields(&[#((#tags, #are_places, #names, #calls::shape())),*])
                .with_required(&[#(#required),*])
        }
    }
}

/// Generates the methods that write entries and that group them.
fn encode_methods(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let [entry, slot, ..] = companion_names(input);
    let (names, variants, _) = field_parts(input);
    let (tags, calls) = tags(input);
    quote! {
        const ENDS_WITH_FIELD: bool = true;
        const IS_STRUCT: bool = true;
        const SHARES_PATHS: bool = false #(|| #calls::SHARES_PATHS)*;

        fn encode_entry(
            entry: &Self::Entry,
            out: &mut #krate::codec::Writer,
        ) -> ::core::result::Result<(), #krate::codec::EncodeError> {
            match entry {
                #(#entry::#variants(entry) => out.field(#tags, |out| #calls::encode_entry(entry, out)),)*
                #entry::Unknown(entry) => out.field(entry.tag, |out| {
                    out.raw(&entry.bytes);
                    ::core::result::Result::Ok(())
                }),
            }
        }

        fn encode_slot(
            &self,
            at: #krate::view::Look<'_>,
            dot: #krate::view::LocalDot,
            slot: Self::Slot,
            out: &mut #krate::codec::Writer,
        ) -> ::core::result::Result<(), #krate::codec::EncodeError> {
            match slot {
                #(#slot::#variants(slot) => {
                    out.field(#tags, |out| #calls::encode_slot(&self.#names, at, dot, slot, out))
                })*
                #slot::Unknown => {
                    Self::encode_entry(&<Self as #krate::view::Crdt>::entry_at(self, at, dot, slot), out)
                }
            }
        }

        fn group(slot: Self::Slot) -> ::core::option::Option<#krate::codec::Group> {
            match slot {
                #(#slot::#variants(slot) => #calls::group(slot)?.in_field(#tags),)*
                #slot::Unknown => ::core::option::Option::None,
            }
        }
    }
}

/// Generates the methods that read entries.
fn decode_methods(of: &Struct) -> TokenStream {
    let krate = &of.krate;
    let [entry, slot, ..] = companion_names(of);
    let (names, variants, _) = field_parts(of);
    let (tags, calls) = tags(of);
    quote! {
        fn decode_entry(
            input: &mut #krate::codec::Reader<'_>,
        ) -> ::core::result::Result<Self::Entry, #krate::codec::DecodeError> {
            let (tag, mut input) = input.field()?;
            let entry = match tag {
                #(#tags => #entry::#variants(#calls::decode_entry(&mut input)?),)*
                tag => return ::core::result::Result::Ok(#entry::Unknown(#krate::view::Opaque {
                    tag,
                    bytes: input.rest().into(),
                })),
            };
            input.finish()?;
            ::core::result::Result::Ok(entry)
        }

        fn decode_slot(
            &mut self,
            at: &mut #krate::view::At<'_>,
            dot: #krate::view::LocalDot,
            before: ::core::option::Option<Self::Slot>,
            input: &mut #krate::codec::Reader<'_>,
        ) -> ::core::result::Result<Self::Slot, #krate::codec::DecodeError> {
            let (tag, mut input) = input.field()?;
            let slot = match tag {
                #(#tags => {
                    let before = match before {
                        ::core::option::Option::Some(#slot::#variants(slot)) => {
                            ::core::option::Option::Some(slot)
                        }
                        _ => ::core::option::Option::None,
                    };
                    #slot::#variants(#calls::decode_slot(&mut self.#names, at, dot, before, &mut input)?)
                })*
                tag => {
                    at.keep(dot, #krate::view::Opaque { tag, bytes: input.rest().into() });
                    return ::core::result::Result::Ok(#slot::Unknown);
                }
            };
            input.finish()?;
            ::core::result::Result::Ok(slot)
        }
    }
}

/// Generates the methods that skip entries which this build cannot read.
fn skip_methods(of: &Struct) -> TokenStream {
    let krate = &of.krate;
    let (names, _, _) = field_parts(of);
    let (tags, calls) = tags(of);
    let shown = of.fields.iter().map(|field| display_name(&field.name));
    quote! {
        fn trace(
            input: &mut #krate::codec::Reader<'_>,
            trace: &mut #krate::codec::Trace,
        ) -> ::core::result::Result<(), #krate::codec::DecodeError> {
            let (tag, mut input) = trace.enter(input)?;
            match tag {
                #(#tags => {
                    trace.field(tag, #shown);
                    #calls::trace(&mut input, trace)?;
                })*
                _ => return ::core::result::Result::Ok(()),
            }
            trace.leave(&input)
        }

        fn mark(
            &mut self,
            at: &mut #krate::view::At<'_>,
            dot: #krate::view::LocalDot,
            entry: &mut #krate::codec::Reader<'_>,
            is_in: bool,
        ) {
            if let ::core::result::Result::Ok((tag, mut entry)) = entry.field() {
                match tag {
                    #(#tags => #calls::mark(&mut self.#names, at, dot, &mut entry, is_in),)*
                    _ => {}
                }
            }
        }
    }
}

/// Generates the methods that write and read an entry as a part of a tree.
fn tree_methods(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let [entry, ..] = companion_names(input);
    let (_, variants, _) = field_parts(input);
    let (tags, calls) = tags(input);
    quote! {
        fn encode_part(
            entry: &Self::Entry,
            to: &mut #krate::codec::Tree,
        ) -> ::core::result::Result<(), #krate::codec::EncodeError> {
            match entry {
                #(#entry::#variants(entry) => #calls::encode_part(entry, to.field(#tags)),)*
                #entry::Unknown(_) => to.entry::<Self>(entry),
            }
        }

        fn decode_part(
            from: &mut #krate::codec::Route<'_>,
        ) -> ::core::result::Result<Self::Entry, #krate::codec::DecodeError> {
            #(if from.field(#tags) {
                return ::core::result::Result::Ok(#entry::#variants(#calls::decode_part(from)?));
            })*
            from.entry::<Self>()
        }
    }
}

/// Generates the methods that encode and decode texts separately from other entries.
fn text_methods(input: &Struct) -> TokenStream {
    let krate = &input.krate;
    let [_, slot, ..] = companion_names(input);
    let (names, variants, _) = field_parts(input);
    let (tags, calls) = tags(input);
    quote! {
        const HAS_TEXTS: bool = false #(|| #calls::HAS_TEXTS)*;

        fn is_character(slot: Self::Slot) -> bool {
            match slot {
                #(#slot::#variants(slot) => #calls::is_character(slot),)*
                #slot::Unknown => false,
            }
        }

        fn texts<'crdt>(
            &'crdt self,
            to: &mut #krate::codec::Texts<'crdt>,
        ) -> ::core::result::Result<(), #krate::codec::EncodeError> {
            #(if #calls::HAS_TEXTS {
                to.field(#tags, |to| #calls::texts(&self.#names, to))?;
            })*
            ::core::result::Result::Ok(())
        }

        fn put_text(
            &mut self,
            at: &mut #krate::view::At<'_>,
            text: &mut #krate::codec::NewText<'_, '_>,
            each: &mut dyn ::core::ops::FnMut(Self::Slot),
        ) -> bool {
            match text.field() {
                #(::core::option::Option::Some(#tags) => {
                    #calls::put_text(&mut self.#names, at, text, &mut |slot| each(#slot::#variants(slot)))
                })*
                _ => false,
            }
        }
    }
}

/// Returns whether a type mentions a reference.
fn contains_reference(ty: TokenStream) -> bool {
    ty.into_iter().any(|token| match token {
        TokenTree::Punct(mark) => mark.as_char() == '&',
        TokenTree::Group(group) => contains_reference(group.stream()),
        TokenTree::Ident(_) | TokenTree::Literal(_) => false,
    })
}
