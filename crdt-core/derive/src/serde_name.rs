//! The names that serde gives the fields of a struct.

use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, ExprLit, Lit, Meta, MetaList, Token};

/// Returns the name under which serde writes a field. The field's `rename` overrides the struct's `rename_all`.
pub(crate) fn serde_name(name: &str, field_attrs: &[Attribute], struct_attrs: &[Attribute]) -> String {
    if let Some(name) = serde_option(field_attrs, "rename") {
        return name;
    }

    match serde_option(struct_attrs, "rename_all").as_deref() {
        Some("UPPERCASE" | "SCREAMING_SNAKE_CASE") => name.to_ascii_uppercase(),
        Some("kebab-case") => name.replace('_', "-"),
        Some("SCREAMING-KEBAB-CASE") => name.to_ascii_uppercase().replace('_', "-"),
        Some("PascalCase") => name.split('_').map(capitalized).collect(),
        Some("camelCase") => {
            let mut name: String = name.split('_').map(capitalized).collect();
            if let Some(first) = name.get_mut(..1) {
                first.make_ascii_lowercase();
            }
            name
        }
        _ => name.to_owned(),
    }
}

fn capitalized(word: &str) -> String {
    let mut word = word.to_owned();
    if let Some(first) = word.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    word
}

/// Returns the text of `#[serde(key = "…")]` or `#[serde(key(serialize = "…"))]`. Serde reports malformed attributes.
fn serde_option(attributes: &[Attribute], key: &str) -> Option<String> {
    let serde_attrs = attributes.iter().filter(|attribute| attribute.path().is_ident("serde"));
    serde_attrs
        .filter_map(|attribute| attribute.meta.require_list().ok())
        .find_map(|list| string_value(list, key))
}

fn string_value(list: &MetaList, key: &str) -> Option<String> {
    let options = list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok()?;
    match options.into_iter().find(|option| option.path().is_ident(key))? {
        Meta::NameValue(pair) => match pair.value {
            Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
            _ => None,
        },
        Meta::List(list) => string_value(&list, "serialize"),
        Meta::Path(_) => None,
    }
}
