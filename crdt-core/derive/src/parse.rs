//! Parses the user's struct.

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::{ToTokens, format_ident};
use syn::ext::IdentExt;
use syn::meta::ParseNestedMeta;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::{
    Attribute, Data, DeriveInput, Error, Field, Fields, Generics, Ident, LitInt, Path, Token, Type,
    Visibility, parse_quote,
};

use crate::serde_name::serde_name;

/// A parsed and validated struct that derives `Crdt`.
pub(crate) struct Struct {
    pub(crate) name: Ident,
    pub(crate) vis: Visibility,
    pub(crate) generics: Generics,
    /// The path to `crdt_core` in the generated code.
    pub(crate) krate: Path,
    pub(crate) fields: Vec<Member>,
    /// Whether this is a tuple struct.
    pub(crate) is_tuple: bool,
}

/// A field of the struct.
pub(crate) struct Member {
    pub(crate) name: syn::Member,
    pub(crate) vis: Visibility,
    pub(crate) ty: Type,
    pub(crate) tag: Tag,
    /// Whether the whole struct reads as empty while this field is empty.
    pub(crate) is_required: bool,
    /// The field's variant in the entry and the slot. It is the field's name in camel case.
    pub(crate) variant: Ident,
    /// The name under which serde writes the field.
    pub(crate) serde_name: String,
}

/// The number that identifies a field in the encoding, and its location in the source.
#[derive(Clone, Copy)]
pub(crate) struct Tag {
    pub(crate) number: u32,
    span: Span,
    /// Whether the tag is the field's position and not an explicit number.
    pub(crate) is_positional: bool,
}

impl TryFrom<DeriveInput> for Struct {
    type Error = Error;

    fn try_from(input: DeriveInput) -> Result<Self, Error> {
        let DeriveInput { attrs, vis, ident: name, generics, data } = input;
        let (fields, is_tuple) = fields_of(&name, data)?;
        if let Some(lifetime) = generics.lifetimes().next() {
            return Err(Error::new(
                lifetime.span(),
                "cannot derive Crdt for a struct with a lifetime parameter; use owned types",
            ));
        }
        let krate = crate_path(&attrs)?;
        let fields =
            fields.into_iter().zip(1..).map(|(field, position)| parse_field(field, position, &attrs));
        let mut fields = fields.collect::<Result<Vec<_>, _>>()?;
        check_tags(&fields)?;
        fields.iter().try_for_each(|field| check_not_recursive(&name, &field.ty))?;
        name_variants(&mut fields);
        if generics.params.is_empty() {
            for field in &mut fields {
                wrap_plain_type(&mut field.ty, &krate);
            }
        }
        Ok(Self { name, vis, generics, krate, fields, is_tuple })
    }
}

/// Returns the fields of a struct, and whether they have numbers instead of names. A struct without fields is
/// an error.
fn fields_of(name: &Ident, data: Data) -> Result<(Punctuated<Field, Token![,]>, bool), Error> {
    let (span, message) = match data {
        Data::Struct(data) => match data.fields {
            Fields::Named(fields) if !fields.named.is_empty() => return Ok((fields.named, false)),
            Fields::Unnamed(fields) if !fields.unnamed.is_empty() => return Ok((fields.unnamed, true)),
            _ => (name.span(), "cannot derive Crdt for a struct without fields; add a replicated field"),
        },
        Data::Enum(data) => (
            data.enum_token.span,
            "only structs can derive Crdt; put an enum into a register, such as `LwwRegister`",
        ),
        Data::Union(data) => (data.union_token.span, "only structs can derive Crdt"),
    };
    Err(Error::new(span, message))
}

/// Rejects a struct that contains itself. Without this check, the compiler would suggest a box.
fn check_not_recursive(name: &Ident, ty: &Type) -> Result<(), Error> {
    let Some(span) = find_mention(name, ty.to_token_stream()) else { return Ok(()) };
    let message = "a replicated type cannot be recursive, even through a map; store all items in one map, and give \
        each the key of its parent";
    Err(Error::new(span, message))
}

/// Wraps a well-known non-CRDT type, such as `String`, so that the compiler reports the field once instead of once per
/// generated item. This works because the compiler ignores a type whose const argument has an error. A CRDT that merely
/// shares such a name resolves to itself.
fn wrap_plain_type(ty: &mut Type, krate: &Path) {
    const PLAIN: &str = "bool char u8 u16 u32 u64 u128 usize i8 i16 i32 i64 i128 isize f32 f64 String Option Box Vec \
                         VecDeque HashMap HashSet BTreeMap BTreeSet";
    let is_plain = match &*ty {
        Type::Path(ty) => {
            ty.path.segments.last().is_some_and(|last| PLAIN.split(' ').any(|name| last.ident == name))
        }
        ty => matches!(ty, Type::Array(_) | Type::Reference(_) | Type::Tuple(_)),
    };
    if is_plain {
        *ty = parse_quote!(<#ty as #krate::view::Checked<{ #krate::view::is_crdt::<#ty>() }>>::Type);
    }
}

/// Finds the name in a type. The last part of a path does not count, because it can be another type.
fn find_mention(name: &Ident, ty: TokenStream) -> Option<Span> {
    let mut is_path = false;
    ty.into_iter().find_map(|token| match token {
        TokenTree::Ident(ident) => {
            let follows_path = std::mem::take(&mut is_path);
            let is_name = ident == *name || ident == "Self";
            (is_name && !follows_path).then(|| ident.span())
        }
        TokenTree::Group(group) => find_mention(name, group.stream()),
        TokenTree::Punct(mark) => {
            is_path = mark.as_char() == ':';
            None
        }
        TokenTree::Literal(_) => None,
    })
}

/// Returns the path of `#[crdt(crate = path)]`, or `::crdt_core`.
fn crate_path(attributes: &[Attribute]) -> Result<Path, Error> {
    let mut krate = None;
    each_option(attributes, |option| {
        if !option.path.is_ident("crate") {
            return Err(option.error("unknown option; a struct takes `crate = path`"));
        }
        set_once(&mut krate, option.value()?.call(Path::parse_mod_style)?, &option)
    })?;
    Ok(krate.unwrap_or_else(|| parse_quote!(::crdt_core)))
}

fn parse_field(field: Field, position: u32, struct_attrs: &[Attribute]) -> Result<Member, Error> {
    let span = field.ident.as_ref().map_or_else(|| field.ty.span(), Ident::span);
    let name = match field.ident {
        Some(name) => syn::Member::Named(name),
        None => syn::Member::Unnamed(syn::Index { index: position - 1, span }),
    };
    let mut tag = None;
    let mut required = None;
    each_option(&field.attrs, |option| {
        if option.path.is_ident("required") {
            return set_once(&mut required, (), &option);
        }
        if !option.path.is_ident("tag") {
            return Err(option.error("unknown option; a field takes `tag = number` or `required`"));
        }
        set_once(&mut tag, explicit_tag(&option.value()?.parse()?)?, &option)
    })?;
    let tag = tag.unwrap_or(Tag { number: position, span, is_positional: true });
    let variant = format_ident!("Field{}", position);
    let serde_name = serde_name(&display_name(&name), &field.attrs, struct_attrs);
    Ok(Member {
        name,
        vis: field.vis,
        ty: field.ty,
        tag,
        is_required: required.is_some(),
        variant,
        serde_name,
    })
}

/// Names the variants after the fields. If two names become equal, such as `line_1` and `line1`, the second
/// one gets an underscore. Fields without a name keep their numbered variant.
fn name_variants(fields: &mut [Member]) {
    let mut taken = vec!["Self".to_owned(), "Unknown".to_owned()];
    for field in fields {
        let mut name = match &field.name {
            syn::Member::Named(_) => pascal_case(&display_name(&field.name)),
            syn::Member::Unnamed(_) => field.variant.to_string(),
        };
        while taken.contains(&name) {
            name.push('_');
        }
        field.variant = format_ident!("{name}");
        taken.push(name);
    }
}

/// Converts `last_login` to `LastLogin`. Adds the prefix `Field` if the result is not a valid identifier.
fn pascal_case(name: &str) -> String {
    let words = name.split('_').filter_map(|word| {
        let mut letters = word.chars();
        Some(letters.next()?.to_uppercase().chain(letters).collect::<String>())
    });
    let name: String = words.collect();
    if name.chars().next().is_some_and(|first| !first.is_ascii_digit()) {
        name
    } else {
        format!("Field{name}")
    }
}

/// The value of `crdt_core::guest::LEDGER_TAG`.
const LEDGER_TAG: u32 = 267_218_517;

fn explicit_tag(literal: &LitInt) -> Result<Tag, Error> {
    let number = literal.base10_parse().unwrap_or(0);
    let span = literal.span();
    if number == 0 {
        return Err(Error::new(span, "a tag must be a number from 1 to 4294967295"));
    }
    if number == LEDGER_TAG {
        return Err(Error::new(span, "this tag is reserved for internal use; choose another number"));
    }
    Ok(Tag { number, span, is_positional: false })
}

fn each_option(
    attributes: &[Attribute],
    mut each: impl FnMut(ParseNestedMeta<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let ours = attributes.iter().filter(|attribute| attribute.path().is_ident("crdt"));
    ours.into_iter().try_for_each(|attribute| attribute.parse_nested_meta(&mut each))
}

/// Stores `value` in `slot`, and rejects an option that appears twice.
fn set_once<T>(slot: &mut Option<T>, value: T, option: &ParseNestedMeta<'_>) -> Result<(), Error> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(option.error("duplicate option; remove one")),
    }
}

/// Returns the name of a field without a raw prefix.
pub(crate) fn display_name(name: &syn::Member) -> String {
    match name {
        syn::Member::Named(name) => name.unraw().to_string(),
        syn::Member::Unnamed(position) => position.index.to_string(),
    }
}

/// Rejects two fields with the same tag.
fn check_tags(fields: &[Member]) -> Result<(), Error> {
    for (index, field) in fields.iter().enumerate() {
        if let Some(other) = fields[..index].iter().find(|other| other.tag.number == field.tag.number) {
            // If one tag is a position and the other one is explicit, report the explicit one.
            let (Member { tag, .. }, taken) = if field.tag.is_positional && !other.tag.is_positional {
                (other, field)
            } else {
                (field, other)
            };
            let why = if taken.tag.is_positional { ", because of its position" } else { "" };
            let message =
                format!("tag {} is already used by `{}`{why}", tag.number, display_name(&taken.name));
            return Err(Error::new(tag.span, message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
