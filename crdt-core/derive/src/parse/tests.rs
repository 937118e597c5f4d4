//! Tests the rejected structs, with the error text and its position.

use quote::ToTokens;

use super::Struct;

fn parse(source: &str) -> Result<Struct, syn::Error> {
    Struct::try_from(syn::parse_str::<syn::DeriveInput>(source).unwrap())
}

/// Returns the error text, and the source code that it points to.
fn parse_error(source: &str) -> (String, String) {
    let error = parse(source).err().expect("it is refused");
    (error.to_string(), error.span().source_text().unwrap())
}

#[track_caller]
fn assert_rejected(source: &str, message: &str, span_text: &str) {
    assert_eq!(parse_error(source), (message.to_owned(), span_text.to_owned()));
}

#[test]
fn a_type_without_fields_is_refused() {
    let winner = "only structs can derive Crdt; put an enum into a register, such as `LwwRegister`";
    assert_rejected("pub enum Pick { A(OrSet<u8>) }", winner, "enum");
    assert_rejected("union Both { a: u8 }", "only structs can derive Crdt", "union");
    let nothing = "cannot derive Crdt for a struct without fields; add a replicated field";
    assert_rejected("struct Unit;", nothing, "Unit");
    assert_rejected("struct Braces {}", nothing, "Braces");
    assert_rejected("struct Tuple();", nothing, "Tuple");
    let borrows = "cannot derive Crdt for a struct with a lifetime parameter; use owned types";
    assert_rejected("struct Shelf<'a, V> { a: LwwRegister<&'a V> }", borrows, "'a");
}

#[test]
fn a_struct_that_holds_itself_is_refused_where_it_does() {
    let end = "a replicated type cannot be recursive, even through a map; store all items in one map, \
               and give each the key of its parent";
    assert_rejected("struct Dir { name: A, below: OrMap<String, Dir> }", end, "Dir");
    assert_rejected("struct Dir(OrMap<String, (A, Self)>);", end, "Self");
    assert!(parse("struct Dir { a: LwwRegister<disk::Dir>, dir: A, b: LwwRegister<Dirs> }").is_ok());
}

#[test]
fn tags_that_are_no_numbers_from_1_are_refused() {
    let range = "a tag must be a number from 1 to 4294967295";
    for tag in ["0", "-1", "4294967296"] {
        assert_rejected(&format!("struct S {{ #[crdt(tag = {tag})] a: A }}"), range, tag);
    }
    assert_rejected("struct S { #[crdt(tag = \"7\")] a: A }", "expected integer literal", "\"7\"");
}

#[test]
fn two_fields_with_one_tag_are_refused_at_the_one_that_was_written() {
    let by_place = "tag 1 is already used by `type`, because of its position";
    assert_rejected("struct S { r#type: A, #[crdt(tag = 0x1)] b: B }", by_place, "0x1");
    let by_place = "tag 2 is already used by `b`, because of its position";
    assert_rejected("struct S { #[crdt(tag = 2)] a: A, b: B }", by_place, "2");
    let by_place = "tag 1 is already used by `0`, because of its position";
    assert_rejected("struct S(A, #[crdt(tag = 1)] B);", by_place, "1");
    let written = "tag 7 is already used by `a`";
    assert_rejected("struct S { #[crdt(tag = 7)] a: A, #[crdt(tag = 7u32)] b: B }", written, "7u32");
}

#[test]
fn options_that_mean_nothing_are_refused() {
    assert_rejected(
        "struct S { #[crdt(tga = 1)] a: A }",
        "unknown option; a field takes `tag = number` or `required`",
        "tga",
    );
    assert_rejected(
        "struct S { #[crdt(crate = x)] a: A }",
        "unknown option; a field takes `tag = number` or `required`",
        "crate",
    );
    assert_rejected(
        "#[crdt(tag = 1)] struct S { a: A }",
        "unknown option; a struct takes `crate = path`",
        "tag",
    );
    assert_rejected("struct S { #[crdt(tag = 1, tag = 2)] a: A }", "duplicate option; remove one", "tag = 2");
    let twice = "#[crdt(crate = a)] #[crdt(crate = b)] struct S { a: A }";
    assert_rejected(twice, "duplicate option; remove one", "crate = b");
}

#[test]
fn a_field_without_a_tag_has_its_place() {
    let parsed = parse("struct S { a: A, #[crdt(tag = 9)] b: B, c: C }").unwrap();
    let tags: Vec<_> = parsed.fields.iter().map(|field| field.tag.number).collect();
    assert_eq!(tags, [1, 9, 3]);
}

#[test]
fn variants_are_named_after_fields_and_never_clash() {
    let variants = |input: &str| -> Vec<String> {
        parse(input).unwrap().fields.iter().map(|field| field.variant.to_string()).collect()
    };
    assert_eq!(variants("struct S { last_login: A, r#type: B, äöü: C }"), ["LastLogin", "Type", "Äöü"]);
    assert_eq!(variants("struct S { line_1: A, line1: A, line1_: A }"), ["Line1", "Line1_", "Line1__"]);
    assert_eq!(variants("struct S { unknown: A, self_: B }"), ["Unknown_", "Self_"]);
    assert_eq!(variants("struct S { _1: A, __: B, field: C }"), ["Field1", "Field", "Field_"]);
    assert_eq!(variants("struct S(A, #[crdt(tag = 9)] B);"), ["Field1", "Field2"]);
}

#[test]
fn the_attribute_of_a_struct_names_the_crate() {
    let named = parse("#[crdt(crate = crate::prelude::crdt)] struct S { a: A }").unwrap();
    assert_eq!(named.krate.to_token_stream().to_string(), "crate :: prelude :: crdt");
    let default = parse("#[doc(hidden)] struct S { a: A }").unwrap();
    assert_eq!(default.krate.to_token_stream().to_string(), ":: crdt_core");
}
