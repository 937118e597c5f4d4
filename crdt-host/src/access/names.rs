//! A set of document names.

use super::rights::{Right, Rights};
use crate::prefix;

/// The document names that match any of a list of patterns. The syntax is that of permissions, without `{user}`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Names(Rights);

impl Names {
    /// Parses the patterns of an option, and warns about those that are probably a mistake.
    ///
    /// # Errors
    /// If a pattern is invalid.
    pub fn parse(option: &str, patterns: &[String]) -> Result<Self, String> {
        let mut rights = Rights::default();
        for pattern in patterns {
            let syntax_error = || {
                format!(
                    "{option} {pattern:?}: a pattern must be `START*` or `exact:NAME`, with no other `*` \
                     and no `{{user}}`"
                )
            };
            if pattern.is_empty() || pattern.contains("{user}") {
                return Err(syntax_error());
            }
            prefix::check_end(pattern, "").map_err(|error| format!("{option}: {error}"))?;
            rights.add(&format!("{pattern}=read")).map_err(|_| syntax_error())?;
        }
        rights.check_patterns(option);
        Ok(Self(rights))
    }

    /// Returns whether there is no pattern.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether a pattern matches this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.access_to(name) == Right::Read
    }
}
