//! The name patterns that select a document's rules.

use crate::prefix;

const USER: &str = "{user}";

/// A pattern for names, as in the permissions of a token. `{user}` matches any one segment of a name, regardless of the
/// writer.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NamePattern {
    prefix: String,
    /// The text after `{user}`, or `None` if the pattern has no `{user}`.
    suffix: Option<String>,
    is_exact: bool,
}

impl NamePattern {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let exact = text.strip_prefix("exact:");
        let pattern = exact.unwrap_or_else(|| text.strip_suffix('*').unwrap_or(text));
        let has_inner_star = exact.is_none() && pattern.contains('*');
        if has_inner_star || exact == Some("") {
            return Err(
                "a document name pattern must be `START/`, `START*` or `exact:NAME`, with no other `*`"
                    .into(),
            );
        }
        let (start, rest) =
            pattern.split_once(USER).map_or((pattern, None), |(start, rest)| (start, Some(rest)));
        if start.contains('{') || rest.is_some_and(|rest| rest.contains('{')) {
            return Err("a document name pattern can have one `{user}`, and no other `{`".into());
        }
        if rest.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/')) {
            return Err("`{user}` must be at the end, or before a `/`".into());
        }
        // A last `{user}` takes a whole segment, so it matches no longer name by accident.
        if rest != Some("") {
            prefix::check_end(text, "")?;
        }
        Ok(Self { prefix: start.to_owned(), suffix: rest.map(str::to_owned), is_exact: exact.is_some() })
    }

    pub(super) fn has_owner(&self) -> bool {
        self.suffix.is_some()
    }

    /// Returns the segment of a name that `{user}` matches.
    pub(super) fn owner<'a>(&self, document: &'a str) -> Option<&'a str> {
        self.suffix.as_ref()?;
        document.strip_prefix(&self.prefix)?.split('/').next().filter(|owner| !owner.is_empty())
    }

    /// Returns the precedence of this pattern for a name, or `None` if it does not match. The highest rank wins: an
    /// exact name, then the longest match, then the rightmost `{user}`.
    pub(super) fn rank(&self, document: &str) -> Option<(bool, usize, usize)> {
        let mut after = document.strip_prefix(&self.prefix)?;
        if let Some(rest) = &self.suffix {
            after = after[self.owner(document)?.len()..].strip_prefix(rest)?;
        }
        (!self.is_exact || after.is_empty()).then_some((
            self.is_exact,
            document.len() - after.len(),
            self.prefix.len(),
        ))
    }
}
