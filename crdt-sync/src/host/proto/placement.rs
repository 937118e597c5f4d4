//! Placement: the rules that assign documents to their replica hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;
use std::str::FromStr;

/// The maximum size of a placement in bytes. It must fit into one frame.
pub(super) const MAX_BYTES: usize = 32 << 10;

/// Assigns documents to replica hosts, by the prefix of their names.
///
/// Each line has a prefix, `=`, and the names of hosts. The longest matching prefix decides, and `*` matches every
/// name. A document without a match is stored on all hosts. A line that begins with `#` is a comment.
///
/// ```
/// use crdt_sync::proto::Placement;
///
/// let placement: Placement = "eu/ = paris oslo\neu/no/ = oslo".parse()?;
/// assert!(placement.holds("paris", "eu/fr/1") && !placement.holds("paris", "eu/no/1"));
/// assert!(placement.holds("tokyo", "prices") && !placement.holds("tokyo", "eu/fr/1"));
/// # Ok::<(), crdt_sync::proto::PlacementError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias("sharding", "partitioning", "data residency"))]
pub struct Placement {
    /// The sorted replica hosts, by prefix.
    rules: BTreeMap<String, Vec<String>>,
}

/// The reason why a placement cannot be used. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// A line is invalid.
    #[error("line {line}: {reason}")]
    Line {
        /// The number of the line, from 1.
        line: usize,
        /// Why the line is invalid.
        reason: &'static str,
    },
    /// The lines have more than 32 KiB, without comments.
    #[error("a placement can have at most {MAX_BYTES} bytes; use shorter or fewer prefixes")]
    TooLarge,
    /// The host has few links, or does not keep all documents.
    #[error("a placement needs a host with `keep_all` and without `few_links`")]
    Unsupported,
}

/// A host's progress in handing off the documents that are no longer assigned to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    #[default]
    Pending,
    /// Their replica hosts have stored all of them.
    Delivered,
    /// The host has none left, and accepts none while the link lasts.
    Clear,
}

impl Placement {
    /// Parses a stored or received placement. An unreadable one assigns no document to any host.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()).unwrap_or_else(Self::unassigned)
    }

    /// Returns the placement that assigns no document to any host.
    pub(crate) fn unassigned() -> Self {
        Self { rules: [(String::new(), Vec::new())].into() }
    }

    /// Returns whether there are no rules, so that all hosts store all documents.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Returns the replica hosts of a document, sorted. Returns `None` if all hosts store it.
    #[must_use]
    #[doc(alias = "replica hosts")]
    pub fn holders(&self, document: &str) -> Option<&[String]> {
        self.rule(document).map(|(_, hosts)| &hosts[..])
    }

    /// Returns whether `host` is a replica host of the document.
    #[must_use]
    pub fn holds(&self, host: &str, document: &str) -> bool {
        self.holders(document).is_none_or(|hosts| hosts.iter().any(|holder| holder == host))
    }

    /// Returns each prefix with its replica hosts. The prefix of `*` is empty.
    pub fn rules(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.rules.iter().map(|(prefix, hosts)| (prefix.as_str(), &hosts[..]))
    }

    /// Returns the longest prefix that matches a document. It is empty if none matches.
    pub(super) fn matching_prefix(&self, document: &str) -> &str {
        self.rule(document).map_or("", |(prefix, _)| prefix)
    }

    /// Returns the prefixes of the rules that assign `host` some name for which `was_assigned` is false. Only the
    /// prefixes of this placement and of `others` can change the result of `was_assigned`.
    pub(super) fn gained_prefixes(
        &self,
        host: &str,
        others: &[Self],
        was_assigned: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        let prefixes = others.iter().chain([self]).flat_map(|setting| setting.rules.keys());
        let gained = prefixes
            .map(String::as_str)
            .chain([""])
            .filter(|name| self.holds(host, name) && !was_assigned(name));
        gained.map(|name| self.matching_prefix(name).to_owned()).collect()
    }

    fn rule(&self, document: &str) -> Option<(&String, &Vec<String>)> {
        // The prefixes of a name sort by length, so the last match is the longest.
        let mut before = self.rules.range::<str, _>((Bound::Unbounded, Bound::Included(document)));
        before.rfind(|(prefix, _)| document.starts_with(*prefix))
    }

    fn add_line(&mut self, line: &str) -> Result<(), &'static str> {
        let (prefix, hosts) =
            line.rsplit_once('=').ok_or("write PREFIX = HOST..., such as eu/ = paris oslo")?;
        let prefix = match prefix.trim() {
            "" => return Err("the prefix is missing; write * for all names"),
            "*" => "",
            prefix if prefix.contains(|c: char| c == '*' || c.is_control()) => {
                return Err("a prefix must not contain * or a control character; \
                     write eu/ to match all names that begin with eu/");
            }
            prefix => prefix,
        };
        let mut hosts: Vec<String> = hosts.split_whitespace().map(str::to_owned).collect();

        if hosts.is_empty() || !hosts.iter().all(|host| is_host_name(host)) {
            return Err("name at least one host as in its certificate, with spaces between the names");
        }
        hosts.sort_unstable();
        if hosts.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err("a host is named twice");
        }
        match self.rules.insert(prefix.to_owned(), hosts) {
            Some(_) => Err("an earlier line has the same prefix"),
            None => Ok(()),
        }
    }
}

impl FromStr for Placement {
    type Err = PlacementError;

    fn from_str(text: &str) -> Result<Self, PlacementError> {
        let mut placement = Self::default();
        for (index, line) in text.lines().map(str::trim).enumerate() {
            if !line.is_empty() && !line.starts_with('#') {
                placement
                    .add_line(line)
                    .map_err(|reason| PlacementError::Line { line: index + 1, reason })?;
            }
        }
        if placement.to_string().len() > MAX_BYTES { Err(PlacementError::TooLarge) } else { Ok(placement) }
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (prefix, hosts) in self.rules() {
            writeln!(f, "{} = {}", if prefix.is_empty() { "*" } else { prefix }, hosts.join(" "))?;
        }
        Ok(())
    }
}

fn is_host_name(name: &str) -> bool {
    name.len() <= 128 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_decides() {
        let text = "# regions\n eu/ = paris oslo\r\neu/a/=rome\neu/a=b = kyiv\n\n* = tokyo";
        let placement: Placement = text.parse().unwrap();
        for (name, holders) in [
            ("eu/a/1", "rome"),
            ("eu/b", "oslo paris"),
            ("eu/", "oslo paris"),
            ("eu/a=b1", "kyiv"),
            ("eu", "tokyo"),
        ] {
            assert_eq!(placement.holders(name).unwrap().join(" "), holders, "{name}");
        }
        assert_eq!("eu/ = oslo".parse::<Placement>().unwrap().holders("us/1"), None);
        assert_eq!(
            Placement::from_bytes(Placement::unassigned().to_string().as_bytes()),
            Placement::unassigned()
        );
    }

    #[test]
    fn an_invalid_line_is_named() {
        for line in ["eu/", "eu/ =", "= oslo", "eu/* = oslo", "eu/ = a, b", "eu/ = a a", "us/ = b", "e\0 = a"]
        {
            let error = format!("us/ = a\n{line}").parse::<Placement>().unwrap_err();
            assert!(matches!(error, PlacementError::Line { line: 2, .. }), "{line}: {error}");
        }
        let large: String = (0..4_000).map(|at| format!("tenant-{at}/ = oslo\n")).collect();
        assert_eq!(large.parse::<Placement>(), Err(PlacementError::TooLarge));
    }
}
