//! Translates the ECMA-262 regular expressions of JSON Schema for the `regex` crate.

use std::str::Chars;

use regex::Regex;

/// The characters of `\s`.
const SPACES: &str = r"\t-\r\p{Zs}\u2028\u2029\uFEFF";

/// The previous item in a character class, which determines the meaning of a `-`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClassItem {
    /// A character that can begin a range.
    Character,
    /// The `-` of a range.
    Dash,
    Other,
}

/// Compiles an expression of ECMA-262. It matches in linear time, so look-around and back references are errors.
pub(super) fn compile(pattern: &str) -> Result<Regex, String> {
    // A rules file for version 0.1.2 can use `--` as class difference. Fall back to that if it cannot be a range.
    let difference = |error| Regex::new(&translate(pattern, "-")).map_err(|_| error);
    Regex::new(&translate(pattern, r"\-")).or_else(difference).map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("invalid or unsupported regular expression {pattern:?}: {reason}")
    })
}

/// Rewrites the syntax that means something else in the `regex` crate. For example, its `\d` matches the digits of all
/// scripts. `dash` replaces a literal `-` in a class.
fn translate(pattern: &str, dash: &str) -> String {
    let mut out = String::new();
    let mut class = None;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        let last = class;
        class =
            last.map(|last| if last == ClassItem::Dash { ClassItem::Other } else { ClassItem::Character });
        match (character, last) {
            ('\\', _) => {
                if rest.starts_with(['d', 'D', 's', 'S', 'w', 'W']) {
                    class = class.and(Some(ClassItem::Other));
                }
                out.push_str(&translate_escape(&mut characters, last.is_some()));
            }
            ('-', Some(ClassItem::Character)) if !rest.starts_with(']') => {
                class = Some(ClassItem::Dash);
                out.push('-');
            }
            ('-', Some(_)) => out.push_str(dash),
            ('[' | '&' | '~', Some(_)) => out.extend(['\\', character]),
            (']', Some(_)) => {
                class = None;
                out.push(']');
            }
            ('[', None) => {
                let is_negated = rest.starts_with('^');
                characters = rest[usize::from(is_negated)..].chars();
                class = Some(ClassItem::Other);
                out.push_str(class_start(characters.as_str(), is_negated));
            }
            ('.', None) => out.push_str(r"[^\n\r\u2028\u2029]"),
            _ => out.push(character),
        }
    }
    out
}

/// Returns the beginning of a class. `[]` matches nothing and `[^]` everything, but a second `]` makes the first a member.
fn class_start(rest: &str, is_negated: bool) -> &'static str {
    let is_empty = rest.strip_prefix(']').is_some_and(|rest| rest.matches(['[', ']']).next() != Some("]"));
    match (is_empty, is_negated) {
        (true, true) => r"[\s\S",
        (true, false) => r"[^\s\S",
        (false, true) => "[^",
        (false, false) => "[",
    }
}

/// Reads the characters after a backslash, and returns their translation.
fn translate_escape(characters: &mut Chars<'_>, is_in_class: bool) -> String {
    let first = characters.next();
    let rest = characters.as_str();
    let text = match first {
        Some('d') => "[0-9]",
        Some('D') => "[^0-9]",
        Some('w') => "[0-9A-Za-z_]",
        Some('W') => "[^0-9A-Za-z_]",
        Some('s') => &format!("[{SPACES}]"),
        Some('S') => &format!("[^{SPACES}]"),
        Some('b') if is_in_class => r"\x08",
        Some('b') => r"(?-u:\b)",
        Some('B') => r"(?-u:\B)",
        Some('0') if !rest.starts_with(|next: char| next.is_ascii_digit()) => r"\x00",
        Some('c') if rest.starts_with(|next: char| next.is_ascii_alphabetic()) => {
            &format!(r"\x{:02x}", characters.next().map_or(0, u32::from) % 32)
        }
        Some(angle @ ('<' | '>')) => &angle.to_string(),
        other => &['\\'].into_iter().chain(other).collect::<String>(),
    };
    text.to_owned()
}
