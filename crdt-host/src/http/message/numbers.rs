//! Finds numbers that a document cannot represent.

/// Returns the first number in valid JSON that would not survive a round trip.
///
/// A fraction denotes its nearest double, as in every language. Only two cases remain: an integer beyond 64 bits that
/// is not exactly a double, and a number that underflows to zero.
pub(crate) fn first_inexact(json: &[u8]) -> Option<&str> {
    find_number(json, |number| !is_exact(number))
}

/// Returns the first fraction in valid JSON that has more digits than its nearest double, such as a long SQL decimal.
#[must_use]
pub fn first_rounded(json: &[u8]) -> Option<&str> {
    find_number(json, is_rounded)
}

fn find_number(json: &[u8], is_wanted: fn(&str) -> bool) -> Option<&str> {
    let mut offset = 0;
    while let Some(byte) = json.get(offset) {
        let start = offset;
        offset += 1;
        if *byte == b'"' {
            while *json.get(offset)? != b'"' {
                offset += if json[offset] == b'\\' { 2 } else { 1 };
            }
            offset += 1;
        } else if matches!(byte, b'-' | b'0'..=b'9') {
            offset += json[offset..].iter().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
            let number = std::str::from_utf8(&json[start..offset]).ok()?;
            if is_wanted(number) {
                return Some(number);
            }
        }
    }
    None
}

fn is_exact(number: &str) -> bool {
    if number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok() {
        return true;
    }
    let Ok(double) = number.parse::<f64>() else { return false };
    if number.contains(['.', 'e', 'E']) {
        let mut digits = number.chars().take_while(|c| !matches!(c, 'e' | 'E'));
        return double != 0.0 || digits.all(|c| !matches!(c, '1'..='9'));
    }
    // JavaScript prints the shortest digits of a large double, and other languages print all of them.
    format!("{double}") == number || format!("{double:.0}") == number
}

fn is_rounded(number: &str) -> bool {
    /// Every decimal with this many digits survives a round trip through a double.
    const SAFE_DIGITS: usize = 15;
    if number.len() <= SAFE_DIGITS || !number.contains(['.', 'e', 'E']) {
        return false;
    }
    let digits = significant_digits(number);
    let Ok(double) = number.parse::<f64>() else { return false };
    // Programs print a double with its shortest digits, or rounded to any number of them.
    let precision = digits.len().saturating_sub(1);
    let prints = [format!("{double:e}"), format!("{double:.precision$e}")];
    prints.iter().all(|print| significant_digits(print) != digits)
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.chars().take_while(|c| !matches!(c, 'e' | 'E'));
    let digits: String = mantissa.filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}
