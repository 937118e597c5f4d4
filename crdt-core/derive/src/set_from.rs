//! Generates the code that writes a plain value into a struct.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};

use crate::expand::{companion_names, editor_generics, field_parts};
use crate::parse::{Struct, display_name};

/// Implements `SetFrom` for the editor if the editors of all fields have it. The trait needs the feature `json`.
pub(crate) fn set_from(input: &Struct) -> TokenStream {
    let Struct { krate, is_tuple, .. } = input;
    let generics = editor_generics(input, &quote!(#krate::json::SetFrom));
    let (impls, types, bounds) = generics.split_for_impl();
    let [.., editor] = companion_names(input);
    let (fields, ..) = field_parts(input);
    let texts: Vec<_> = fields.iter().map(|field| display_name(field)).collect();
    let aliases = input.fields.iter().map(|field| &field.serde_name);
    let both = quote!([[#(#texts),*], [#(#aliases),*]]);
    let types_of_fields: Vec<_> = input.fields.iter().map(|field| &field.ty).collect();
    let values: Vec<_> = (0..fields.len()).map(|at| format_ident!("__value{at}")).collect();
    let value = quote!(#krate::json::Value);
    let error = quote!(#krate::json::Error);
    let implementation = quote! {
        #[automatically_derived]
        impl #impls #krate::json::SetFrom for #editor #types #bounds {
            fn set_value(&self, value: &#value) -> ::core::result::Result<(), #error> {
                if false #(|| !<#types_of_fields as #krate::view::Crdt>::reads_empty(&self.#fields))* {
                    return #krate::json::SetFrom::__set_part(self, value);
                }
                // A new record gets all its values, even `null`.
                let [#(#values),*] = value.__to_fields(#both, #is_tuple)?;
                #(if let ::core::option::Option::Some(value) = #values {
                    #krate::json::SetFrom::set_value(&self.#fields, value).map_err(|error| error.below(#texts))?;
                })*
                ::core::result::Result::Ok(())
            }

            fn __set_part(&self, value: &#value) -> ::core::result::Result<(), #error> {
                let [#(#values),*] = value.__to_fields(#both, #is_tuple)?;
                #(if let ::core::option::Option::Some(value) = #values {
                    #krate::json::SetFrom::__set_part(&self.#fields, value).map_err(|error| error.below(#texts))?;
                })*
                ::core::result::Result::Ok(())
            }

            fn to_value(&self) -> ::core::result::Result<#value, #error> {
                let values = [#(#krate::json::SetFrom::to_value(&self.#fields)?),*];
                ::core::result::Result::Ok(#value::__from_fields([#(#texts),*], #is_tuple, values))
            }

            fn __layout() -> #krate::json::Layout {
                #krate::json::Layout::of_fields(#both, #is_tuple, [#(
                    <<#types_of_fields as #krate::view::Crdt>::Editor<'crdt> as #krate::json::SetFrom>::__layout()
                ),*])
            }
        }
    };
    quote!(#krate::__if_json! { #implementation })
}
