//! A set of document names.

use super::rights::{Right, Rights};

/// The names that match one of some patterns. The patterns are those of rights, without `{user}`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Names(Rights);

impl Names {
    /// Reads the patterns of an option, and warns of those that are probably a mistake.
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
                    "{option} {pattern:?}: a pattern is `START*` or `exact:NAME`, and has no other `*` and no `{{user}}`"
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
        self.0.to(name) == Right::Read
    }
}
