//! A set of document names.

use super::rights::{Right, Rights};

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
            if pattern.is_empty()
                || pattern.contains("{user}")
                || rights.add(&format!("{pattern}=read")).is_err()
            {
                return Err(format!(
                    "{option} {pattern:?}: a pattern must be `START*` or `exact:NAME`, with no other `*` \
                     and no `{{user}}`"
                ));
            }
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
