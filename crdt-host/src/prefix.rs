//! Finds prefixes of names that are valid, but probably a mistake. Such a prefix would silently match nothing,
//! or too much.

/// Rejects a pattern that can be read as one name or as a prefix. As a prefix, `boards/4` would also match `boards/42`.
/// `suffix` follows the pattern in the spellings that the error suggests.
pub(crate) fn check_end(pattern: &str, suffix: &str) -> Result<(), String> {
    if pattern.starts_with("exact:") || pattern.ends_with(['/', '*']) {
        return Ok(());
    }
    if pattern.is_empty() {
        return Err(format!("the pattern is empty; write `*{suffix}` for all names"));
    }
    let pattern = pattern.escape_debug();
    Err(format!(
        "`{pattern}{suffix}` is ambiguous; write `exact:{pattern}{suffix}` for this one name, or \
         `{pattern}*{suffix}` for all names that begin with it"
    ))
}

/// Logs a warning if a prefix looks like a mistake. `place` names its file or option.
pub(crate) fn check(place: &str, prefix: &str) {
    if let Some(reason) = find_mistake(prefix) {
        tracing::warn!(place, prefix, reason, "a prefix is probably a mistake");
    }
}

/// Like [`check`], for a pattern in permissions or rules.
pub(crate) fn check_pattern(place: &str, pattern: &str) {
    if !pattern.starts_with("exact:")
        && find_mistake(&pattern.replace("${user}", "{").replace("{user}", "user")).is_some()
    {
        check(place, pattern);
    }
}

fn find_mistake(prefix: &str) -> Option<&'static str> {
    let has_part = |parts: &[&str]| parts.iter().any(|part| prefix.contains(part));
    let is_path = ["/", "./", "../"].iter().any(|start| prefix.starts_with(start));
    Some(if prefix.contains(char::is_whitespace) || has_part(&[",", ";", "/|", "/=", "/:"]) {
        "spaces and separators are part of the name; write each prefix by itself"
    } else if prefix.starts_with(is_quote) || prefix.ends_with(is_quote) {
        "quotes are part of the name; leave them out"
    } else if is_path || has_part(&["//", "\\"]) || prefix.ends_with("%2F") {
        "a prefix is not a path or URL; write the beginning of the document name, such as eu/"
    } else if prefix.contains(['{', '[', '<', '^', '?']) || prefix.starts_with("exact:") {
        "a prefix is matched literally, without placeholders or regular expressions"
    } else if prefix.contains(is_invisible) {
        "the prefix has an invisible character; type it again"
    } else {
        return None;
    })
}

fn is_quote(character: char) -> bool {
    matches!(character, '"' | '\'' | '`' | '«' | '»' | '\u{2018}'..='\u{201f}')
}

fn is_invisible(character: char) -> bool {
    matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}
