//! Parses and evaluates the permissions in a token file, a JWT claim or an option.

use std::collections::HashMap;

use crate::prefix;

pub(super) const SYNTAX_ERROR: &str = "a permission must be `operator`, `admin`, `unlimited`, `role:NAME`, or a \
    pattern with `=read`, `=write` or `=none`; a pattern is `START/`, `START*` or `exact:NAME`, and has no \
    other `*`";
pub(super) const OPEN_END_ERROR: &str = "a `/` must follow `{user}`, as in `users/{user}/=write`, unless the pattern is \
                                   `exact:NAME`; otherwise `al` would get the documents of `alice`";
const USER_PLACEHOLDER: &str = "{user}";

/// The access level for a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(alias = "permission")]
pub enum Right {
    /// No access. The document looks like one that does not exist.
    None,
    /// Read-only access.
    Read,
    /// Read and write access.
    Write,
}

/// The privilege level for operations on the host itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Privilege {
    #[default]
    User,
    Operator,
    Admin,
}

/// A parsed list of permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rights {
    patterns: Vec<(Pattern, Right)>,
    pub(super) rank: Privilege,
    pub(super) roles: Vec<String>,
    pub(super) is_unlimited: bool,
}

/// The document names to which a permission applies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Pattern {
    Prefix(String),
    Exact(String),
}

impl Rights {
    /// Returns admin privileges with write access to all documents.
    pub(super) fn all() -> Self {
        let patterns = vec![(Pattern::Prefix(String::new()), Right::Write)];
        Self { patterns, rank: Privilege::Admin, ..Self::default() }
    }

    /// Parses and adds one permission.
    pub(crate) fn add(&mut self, word: &str) -> Result<(), String> {
        if parse(word).is_some_and(|(pattern, _)| pattern.has_open_end()) {
            return Err(OPEN_END_ERROR.to_owned());
        }
        self.add_lenient(word)
    }

    /// Adds the permissions of a claim that may also hold the identity provider's scopes, such as `offline_access`.
    ///
    /// Such scopes are skipped. If there are any, `admin`, `operator` and `unlimited` are treated as the provider's
    /// scopes too, and grant nothing. An error includes the invalid word.
    pub(crate) fn add_from_claim<'a>(&mut self, words: &[&'a str]) -> Result<(), (&'a str, String)> {
        let before = (self.rank, self.is_unlimited);
        let mut has_other_scopes = false;
        for word in words {
            match self.add(word) {
                Ok(()) => {}
                // Skipping a misspelled `=none` would grant access.
                Err(error) if resembles_pattern(word) => return Err((word, error)),
                Err(_) => has_other_scopes = true,
            }
        }
        if has_other_scopes {
            (self.rank, self.is_unlimited) = before;
        }
        Ok(())
    }

    /// Logs a warning for each pattern that is probably a mistake.
    pub(crate) fn check_patterns(&self, source: &str) {
        for (pattern, _) in &self.patterns {
            if let Pattern::Prefix(start) = pattern {
                prefix::check_pattern(source, start);
            }
        }
    }

    /// Like [`add`](Self::add), but accepts a pattern with an [open end](Self::has_open_end).
    pub(super) fn add_lenient(&mut self, word: &str) -> Result<(), String> {
        match (word, word.strip_prefix("role:")) {
            ("operator", _) => self.rank = self.rank.max(Privilege::Operator),
            ("admin", _) => self.rank = Privilege::Admin,
            ("unlimited", _) => self.is_unlimited = true,
            (_, Some(role)) if !role.is_empty() && !role.contains('=') => self.roles.push(role.to_owned()),
            _ => {
                let parsed = parse(word).ok_or(SYNTAX_ERROR)?;
                let (pattern, right) = word.split_at(word.rfind('=').unwrap_or_default());
                let is_open = parsed.0.has_open_end();
                prefix::check_end(pattern, right)
                    .map_err(|error| if is_open { OPEN_END_ERROR.to_owned() } else { error })?;
                self.patterns.push(parsed);
            }
        }
        Ok(())
    }

    /// Substitutes `name` for `{user}`. The patterns are already parsed, so the name cannot inject pattern syntax.
    pub(super) fn for_user(mut self, name: &str) -> Self {
        let segment = escape_segment(name);
        // The later of two equal patterns wins. Sort fixed patterns last, so that a chosen user name cannot override
        // them.
        self.patterns.sort_by_key(|(pattern, _)| !pattern.is_per_user());
        for (pattern, _) in self.patterns.iter_mut().filter(|(pattern, _)| pattern.is_per_user()) {
            let (Pattern::Prefix(text) | Pattern::Exact(text)) = pattern;
            *text = text.replace(USER_PLACEHOLDER, &segment);
        }
        self
    }

    /// Returns a string that changes whenever the read permissions change.
    pub(super) fn read_scope(&self) -> String {
        let mut lines = String::new();
        for (pattern, right) in &self.patterns {
            let (Pattern::Prefix(text) | Pattern::Exact(text)) = pattern;
            let may_read = *right >= Right::Read;
            let is_exact = matches!(pattern, Pattern::Exact(_));
            lines += &format!("{may_read} {is_exact} {} {text}", text.len());
        }
        lines
    }

    /// Returns the access level for a document. An exact match wins, then the longest prefix.
    pub(super) fn access_to(&self, document: &str) -> Right {
        let matching = self.patterns.iter().filter_map(|(pattern, right)| match pattern {
            Pattern::Prefix(start) => document.starts_with(start).then_some((start.len(), *right)),
            Pattern::Exact(name) => (document == name).then_some((usize::MAX, *right)),
        });
        matching.max_by_key(|(specificity, _)| *specificity).map_or(Right::None, |(_, right)| right)
    }

    pub(super) fn can_read_under(&self, prefix: &str) -> bool {
        let grants = |(pattern, right): &(Pattern, Right)| {
            let (Pattern::Prefix(text) | Pattern::Exact(text)) = pattern;
            *right >= Right::Read && text.starts_with(prefix)
        };
        self.access_to(prefix) >= Right::Read || self.patterns.iter().any(grants)
    }

    pub(super) fn reads_all(&self) -> bool {
        self.access_to("") >= Right::Read && self.patterns.iter().all(|(_, right)| *right >= Right::Read)
    }

    /// Returns whether the permissions include `operator`, `admin` or `unlimited`.
    pub(crate) fn is_privileged(&self) -> bool {
        self.rank > Privilege::User || self.is_unlimited
    }

    /// Returns whether one pattern has two different access levels.
    pub(crate) fn has_contradiction(&self) -> bool {
        let mut seen = HashMap::new();
        self.patterns
            .iter()
            .any(|(pattern, right)| seen.insert(pattern, right).is_some_and(|other| other != right))
    }

    /// Returns whether a pattern with `{user}` would also match the documents of users with longer names.
    pub(super) fn has_open_end(&self) -> bool {
        self.patterns.iter().any(|(pattern, _)| pattern.has_open_end())
    }
}

impl Pattern {
    fn is_per_user(&self) -> bool {
        let (Self::Prefix(text) | Self::Exact(text)) = self;
        text.contains(USER_PLACEHOLDER) && !self.has_open_end()
    }

    fn has_open_end(&self) -> bool {
        matches!(self, Self::Prefix(text) if text.rsplit_once(USER_PLACEHOLDER).is_some_and(|(_, rest)| !rest.contains('/')))
    }
}

fn parse(word: &str) -> Option<(Pattern, Right)> {
    let (pattern, right) = word.rsplit_once('=')?;
    let right = match right {
        "none" => Right::None,
        "read" => Right::Read,
        "write" => Right::Write,
        _ => return None,
    };
    if let Some(name) = pattern.strip_prefix("exact:") {
        return (!name.is_empty()).then(|| (Pattern::Exact(name.to_owned()), right));
    }
    let start = pattern.strip_suffix('*').unwrap_or(pattern);
    (!start.contains('*')).then(|| (Pattern::Prefix(start.to_owned()), right))
}

fn resembles_pattern(word: &str) -> bool {
    word.rsplit_once('=').is_some_and(|(pattern, right)| {
        let is_right = ["none", "read", "write"].contains(&right.to_ascii_lowercase().as_str());
        is_right || pattern.contains(['/', '*']) || pattern.starts_with("exact:")
    })
}

/// Escapes a user name as one segment of a document name. Different names give different segments.
pub(crate) fn escape_segment(name: &str) -> String {
    match name {
        // HTTP clients remove dot segments when they normalize a URL.
        "." | ".." => name.replace('.', "%2E"),
        _ => name.replace('%', "%25").replace('/', "%2F"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rights(words: &str, name: &str) -> Rights {
        let mut rights = Rights::default();
        for word in words.split(' ') {
            rights.add(word).unwrap();
        }
        rights.for_user(name)
    }

    #[test]
    fn no_name_reaches_the_documents_of_another_user() {
        let users = [
            ("ann", "ann"),
            ("an", "an"),
            ("Ann", "Ann"),
            ("ann/x", "ann%2Fx"),
            ("ann%2Fx", "ann%252Fx"),
            ("ann/", "ann%2F"),
            ("/", "%2F"),
            ("*", "*"),
            ("a*", "a*"),
            ("..", "%2E%2E"),
            ("%2E%2E", "%252E%252E"),
            ("../ann", "..%2Fann"),
            ("{user}", "{user}"),
            ("x/=read *=write", "x%2F=read *=write"),
            ("auth0|123", "auth0|123"),
            ("ann@example.org", "ann@example.org"),
        ];
        for (name, own) in users {
            let rights = rights("users/{user}/=write exact:inbox-{user}=read", name);
            for (_, other) in users {
                let found = [format!("users/{other}/x/y"), format!("inbox-{other}")]
                    .map(|name| rights.access_to(&name));
                let expected = if other == own { [Right::Write, Right::Read] } else { [Right::None; 2] };
                assert_eq!(found, expected, "{name} at {other}");
            }
        }
    }

    #[test]
    fn a_name_does_not_override_a_fixed_pattern() {
        for words in ["public/=read {user}/=write", "{user}/=write public/=read"] {
            assert_eq!(rights(words, "public").access_to("public/news"), Right::Read);
        }
    }

    #[test]
    fn a_pattern_says_whether_it_is_a_name_or_a_prefix() {
        for (word, exact, start) in [
            ("boards/4=write", "`exact:boards/4=write`", "`boards/4*=write`"),
            ("config=none", "`exact:config=none`", "`config*=none`"),
            ("a=b=read", "`exact:a=b=read`", "`a=b*=read`"),
            ("{user}/inbox=read", "`exact:{user}/inbox=read`", "`{user}/inbox*=read`"),
        ] {
            let (_, in_claim) = Rights::default().add_from_claim(&["openid", word]).unwrap_err();
            for error in [Rights::default().add(word).unwrap_err(), in_claim] {
                assert!(error.contains(exact) && error.contains(start), "{error}");
            }
        }
        let names = ["boards/4", "boards/42", "boards/4/cards"];
        let access = |words| names.map(|name| rights(words, "ann").access_to(name) == Right::Write);
        assert_eq!(access("exact:boards/4=write"), [true, false, false]);
        assert_eq!(access("boards/4/=write"), [false, false, true]);
        assert_eq!(access("boards/4*=write"), [true, true, true]);
    }

    #[test]
    fn a_pattern_cannot_end_inside_the_segment_of_the_name() {
        for word in ["users/{user}=write", "users/{user}*=write", "{user}-=read", "{user}/{user}=read"] {
            assert_eq!(Rights::default().add(word), Err(OPEN_END_ERROR.to_owned()), "{word}");
        }
    }
}
