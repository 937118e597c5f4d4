//! The regular expressions of a schema.

use regex::Regex;

/// Compiles an expression of ECMA-262. It matches in linear time, so look-around and back references are errors.
pub(super) fn compile(pattern: &str) -> Result<Regex, String> {
    Regex::new(&translated(pattern)).map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("{pattern:?} is no expression that this host can match: {reason}")
    })
}

/// Rewrites the parts that mean something else to the crate `regex`. There, `\d` matches the digits of all scripts.
fn translated(pattern: &str) -> String {
    let (mut out, mut is_in_class) = (String::new(), false);
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some('d') => out.push_str("[0-9]"),
                Some('D') => out.push_str("[^0-9]"),
                Some('w') => out.push_str("[0-9A-Za-z_]"),
                Some('W') => out.push_str("[^0-9A-Za-z_]"),
                Some('b') if is_in_class => out.push_str(r"\x08"),
                Some('b') => out.push_str(r"(?-u:\b)"),
                Some('B') => out.push_str(r"(?-u:\B)"),
                Some(angle @ ('<' | '>')) => out.push(angle),
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            '[' | '&' | '~' if is_in_class => out.extend(['\\', character]),
            '.' if !is_in_class => out.push_str(r"[^\n\r\u2028\u2029]"),
            '[' | ']' => {
                is_in_class = character == '[';
                out.push(character);
            }
            _ => out.push(character),
        }
    }
    out
}
