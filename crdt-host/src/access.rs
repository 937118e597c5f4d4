//! Access tokens and their permissions.
//!
//! Each line of a token file has a user name, the hash of the token, and permissions:
//!
//! ```text
//! # name  SHA-256 of the token                                              rights
//! alice   9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08  boards/=write public/=read
//! robot   60303ae22b998861bce3b28f33eec1be758a213c86c93c076dbe9f558c11c752  *=read operator
//! ```
//!
//! A document permission is a pattern, `=`, and `none`, `read` or `write`. The pattern `START*` matches all names with
//! this prefix, and `exact:NAME` matches one name. The `*` is optional after a `/`, and any other pattern is rejected.
//! An exact match takes precedence, then the longest prefix.
//! `operator` grants access to `/status` and `/metrics`. `admin` also permits the commands under `/admin`.
//!
//! `{user}` in a pattern stands for the name of the user. `role:NAME` gives a role for the [rules](crate::rules), and
//! `unlimited` lifts the [limits for each user](crate::http::UserLimits).

mod names;
mod rights;

use std::collections::HashMap;
use std::io::{ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

use crate::file;
pub use names::Names;
pub use rights::Right;
use rights::{OPEN_END_ERROR, Privilege, SYNTAX_ERROR};
pub(crate) use rights::{Rights, escape_segment};

/// An authenticated user and their permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user name from the token file or the JWT.
    pub name: Arc<str>,
    pub(crate) credential: Credential,
    rights: Rights,
}

/// The credential that authenticated a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Credential {
    /// The hash of a token in the token file.
    Listed([u8; 32]),
    /// A JWT, with the hash of its signing key and its expiry time since the Unix epoch.
    Signed { key: [u8; 32], ends: Duration },
}

impl User {
    pub(crate) fn new(name: &str, credential: Credential, rights: Rights) -> Self {
        Self { name: name.into(), credential, rights: rights.for_user(name) }
    }

    /// Returns the implicit user of a host without a token file. This user has all permissions, so such a host serves
    /// only local clients.
    #[must_use]
    pub fn local() -> Self {
        Self::new("local", Credential::Listed([0; 32]), Rights::all())
    }

    /// Returns the user of a forwarded request. The first host has checked the permission, and charged the quotas.
    pub(crate) fn forwarded(name: &str, roles: Vec<String>) -> Self {
        let mut user = Self { name: name.into(), ..Self::local() };
        user.rights.roles = roles;
        user
    }

    pub(crate) fn roles(&self) -> &[String] {
        &self.rights.roles
    }

    /// Returns the user's access level for a document.
    #[must_use]
    pub fn right(&self, document: &str) -> Right {
        self.rights.access_to(document)
    }

    /// Returns a string that changes whenever the user's read permissions change.
    pub(crate) fn read_scope(&self) -> String {
        self.rights.read_scope()
    }

    /// Returns whether the user may read some name with this prefix.
    pub(crate) fn can_read_under(&self, prefix: &str) -> bool {
        self.rights.can_read_under(prefix)
    }

    /// Returns whether the user may read all documents.
    #[must_use]
    pub fn reads_all(&self) -> bool {
        self.rights.reads_all()
    }

    /// Returns whether the user may read the status and the metrics of the host.
    #[must_use]
    pub fn is_operator(&self) -> bool {
        self.rights.rank >= Privilege::Operator
    }

    /// Returns whether the user may change the cluster, for example retire a member.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.rights.rank == Privilege::Admin
    }

    /// Returns whether the user has the permission `role:NAME` for `role`.
    #[must_use]
    pub fn has_role(&self, role: &str) -> bool {
        self.rights.roles.iter().any(|granted| granted == role)
    }

    /// Returns whether the user authenticated with a JWT.
    pub(crate) fn has_jwt(&self) -> bool {
        matches!(self.credential, Credential::Signed { .. })
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        self.rights.is_unlimited || self.is_admin()
    }
}

/// All users of a token file.
#[derive(Clone, Debug, Default)]
pub struct Tokens {
    /// The users by the hashes of their tokens.
    users: HashMap<[u8; 32], Arc<User>>,
    /// The number of tokens per user name.
    counts: HashMap<Arc<str>, usize>,
}

impl Tokens {
    /// Reads a token file.
    ///
    /// # Errors
    /// If the file cannot be read or a line is invalid. The message names the line, and never contains a hash.
    pub fn load(path: &Path) -> Result<Self, String> {
        let text = file::read_text(path).map_err(|error| {
            let hint = if error.kind() == ErrorKind::InvalidData {
                ""
            } else {
                "; `crdt-host token` creates this file"
            };
            format!("cannot read the tokens in {}: {error}{hint}", path.display())
        })?;
        Self::parse(&text).map_err(|error| format!("{}, {error}", path.display()))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = Self::default();
        for (number, line) in (1..).zip(text.lines()) {
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
            let Some(name) = words.next() else { continue };
            let line_error = |reason: &str| format!("line {number}: {reason}");
            let hash = words.next().and_then(parse_hash).ok_or_else(|| {
                line_error(
                    "the second word must be the SHA-256 of a token; `crdt-host token` writes such lines",
                )
            })?;
            let mut rights = Rights::default();
            for word in words {
                if word.contains(char::REPLACEMENT_CHARACTER) {
                    return Err(line_error("save the file as UTF-8"));
                }
                rights.add_lenient(word).map_err(|error| line_error(&error))?;
            }
            rights.check_patterns(&format!("line {number} of the tokens"));
            if rights.has_contradiction() {
                tracing::warn!(
                    user = name,
                    line = number,
                    hint = "remove one of the two permissions from the token file",
                    "one pattern has two rights; the last one counts"
                );
            }
            // Only warn, because a token file of version 0.1.1 can have such a pattern as plain text.
            if rights.has_open_end() {
                tracing::warn!(
                    user = name,
                    line = number,
                    reason = OPEN_END_ERROR,
                    hint = "the user placeholder is not expanded in this pattern; correct the token file",
                    "a pattern is plain text"
                );
            }
            let user = Arc::new(User::new(name, Credential::Listed(hash), rights));
            *tokens.counts.entry(user.name.clone()).or_default() += 1;
            if tokens.users.insert(hash, user).is_some() {
                return Err(line_error("duplicate token; remove one of its lines"));
            }
        }
        Ok(tokens)
    }

    /// Returns the user of a token.
    #[must_use]
    pub fn user(&self, token: &str) -> Option<Arc<User>> {
        // The lookup compares hashes, so its timing leaks nothing about the token.
        self.users.get(digest(&SHA256, token.as_bytes()).as_ref()).cloned()
    }

    /// Looks up `user` again to get their current permissions. Returns `None` if this file lacks the token.
    #[must_use]
    pub fn renewed(&self, user: &User) -> Option<Arc<User>> {
        let Credential::Listed(hash) = &user.credential else { return None };
        self.users.get(hash).cloned()
    }

    /// Returns the number of tokens of the user with this name.
    #[must_use]
    pub fn count_of(&self, name: &str) -> usize {
        self.counts.get(name).copied().unwrap_or(0)
    }

    /// Returns the number of tokens.
    #[must_use]
    pub fn len(&self) -> usize {
        self.users.len()
    }

    /// Returns whether there is no token.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.users.is_empty()
    }
}

/// Parses a SHA-256 hash from 64 hexadecimal digits.
fn parse_hash(text: &str) -> Option<[u8; 32]> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?.try_into().ok()
}

/// Generates a random 256-bit token. Returns the token and its line for the token file.
///
/// # Errors
/// If the name or a permission is invalid, or the system's random number generator fails.
pub fn make_token(name: &str, rights: &[String]) -> Result<(String, String), String> {
    if name.is_empty() || name.starts_with('#') || name.contains(char::is_whitespace) {
        return Err(format!("invalid user name {name:?}: it must be one word, and must not begin with `#`"));
    }
    if rights.iter().any(|right| right.starts_with('#') || right.contains(char::is_whitespace)) {
        return Err("a permission must not contain spaces or begin with `#`".to_owned());
    }
    let mut parsed = Rights::default();
    for right in rights {
        parsed.add(right)?;
    }
    if parsed.has_contradiction() {
        return Err(
            "one pattern has two different permissions; keep one (`write` includes `read`)".to_owned()
        );
    }
    let mut secret = [0; 32];
    SystemRandom::new()
        .fill(&mut secret)
        .map_err(|_| "cannot get random numbers from the operating system")?;
    let token = HEXLOWER.encode(&secret);
    let hash = HEXLOWER.encode(digest(&SHA256, token.as_bytes()).as_ref());
    let line = format!("{name} {hash} {}\n", rights.join(" "));
    // Parse the line back, to verify that a host reads it as exactly this user.
    match Tokens::parse(&line).map(|tokens| tokens.user(&token)) {
        Ok(Some(user)) if &*user.name == name && line.lines().count() == 1 => Ok((token, line)),
        Ok(_) => Err(format!("invalid user name {name:?}")),
        Err(_) => Err(SYNTAX_ERROR.to_owned()),
    }
}

/// Adds a user to a token file, and returns the token. Only its hash is stored. On Unix, a new file has mode 0600.
///
/// # Errors
/// As [`make_token`], or if the file is not text or cannot be written.
pub fn add_token(path: &Path, name: &str, rights: &[String]) -> Result<String, String> {
    let (token, line) = make_token(name, rights)?;
    let mut options = std::fs::OpenOptions::new();
    options.create(true).read(true).append(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let written = options.open(path).and_then(|mut file| {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let text = file::text(&bytes)?;
        let line_break = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        let line = format!("{line_break}{line}");
        // The line needs the encoding of the file, and `encoding_rs` cannot write UTF-16.
        file.write_all(&match bytes[..] {
            [0xff, 0xfe, ..] => line.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            [0xfe, 0xff, ..] => line.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => line.into_bytes(),
        })
    });
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    Ok(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_beginning_decides() {
        let rights = ["boards/=write", "boards/secret*=none", "*=read"].map(str::to_owned);
        let (token, line) = make_token("alice", &rights).unwrap();
        let tokens = Tokens::parse(&format!("# a comment\n\n{line}")).unwrap();
        let alice = tokens.user(&token).unwrap();
        let access = ["boards/1", "boards/secret/2", "notes", ""].map(|name| alice.right(name));
        assert_eq!(access, [Right::Write, Right::None, Right::Read, Right::Read]);
        assert_eq!((&*alice.name, alice.is_operator()), ("alice", false));
        assert!(tokens.user("").is_none() && tokens.user(&token[1..]).is_none());
    }

    #[test]
    fn a_last_star_matches_any_rest_and_an_exact_name_matches_no_other() {
        let rights = ["*=read", "secret/*=none", "exact:todo=write", "todo*=none"].map(str::to_owned);
        let (token, line) = make_token("alice", &rights).unwrap();
        let alice = Tokens::parse(&line).unwrap().user(&token).unwrap();
        let access = ["secret/pay", "secrets", "todo", "todo-private"].map(|name| alice.right(name));
        assert_eq!(access, [Right::None, Right::Read, Right::Write, Right::None]);
        for right in ["a/*/b=none", "**=read", "exact:=read", "#general=none", "a=read b=none"] {
            assert!(make_token("alice", &[right.to_owned()]).is_err(), "{right}");
        }
    }

    #[test]
    fn a_token_file_works_as_editors_save_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        let rights = ["exact:ä=read".to_owned()];
        let (ann, line) = make_token("ann", &rights).unwrap();
        let text = format!("\u{feff}# users\r\n{}\r\n# bob has left", line.trim());
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.clone().into_bytes(), utf16] {
            std::fs::write(&path, bytes).unwrap();
            let eve = add_token(&path, "eve", &rights).unwrap();
            let tokens = Tokens::load(&path).unwrap();
            assert_eq!([&ann, &eve].map(|token| tokens.user(token).unwrap().right("ä")), [Right::Read; 2]);
        }
        let latin1 = [b"# J\xfcrgen\n", line.as_bytes()].concat();
        std::fs::write(&path, &latin1).unwrap();
        for error in [add_token(&path, "eve", &rights).unwrap_err(), Tokens::load(&path).unwrap_err()] {
            assert!(error.ends_with("line 1 has an invalid character; save the file as UTF-8"), "{error}");
        }
        assert_eq!(std::fs::read(&path).unwrap(), latin1);
    }

    #[test]
    fn a_line_has_roles_and_the_name_of_its_user_and_an_old_pattern_stays_text() {
        let hash = HEXLOWER.encode(digest(&SHA256, b"token").as_ref());
        let line = format!("ann {hash} users/{{user}}/=write old{{user}}*=read role:editor role:x*=read");
        let ann = Tokens::parse(&line).unwrap().user("token").unwrap();
        let access =
            ["users/ann/a", "users/bob/a", "oldann", "old{user}", "role:x"].map(|name| ann.right(name));
        assert_eq!(access, [Right::Write, Right::None, Right::None, Right::Read, Right::Read]);
        assert_eq!(["editor", "x", "x*=read"].map(|role| ann.has_role(role)), [true, false, false]);
        assert_eq!(make_token("ann", &["old{user}=read".to_owned()]), Err(OPEN_END_ERROR.to_owned()));
    }

    #[test]
    fn a_token_without_rights_has_none() {
        let (token, line) = make_token("bob", &["operator".to_owned()]).unwrap();
        let bob = Tokens::parse(&line).unwrap().user(&token).unwrap();
        assert_eq!((bob.right("any"), bob.is_operator()), (Right::None, true));
    }

    #[test]
    fn an_invalid_line_is_named_and_its_secret_is_not() {
        let hash = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
        for line in ["alice".to_owned(), "alice secret *=read".to_owned(), format!("alice {hash} *=admin")] {
            let error = Tokens::parse(&format!("# first\n{line}")).unwrap_err();
            assert!(
                error.starts_with("line 2: ") && !error.contains("secret") && !error.contains(hash),
                "{error}"
            );
        }
        let twice = format!("a {hash} *=read\nb {hash} *=write");
        assert!(Tokens::parse(&twice).unwrap_err().starts_with("line 2"));
        for name in ["", "two words", "#x", "two\nlines"] {
            assert!(make_token(name, &[]).unwrap_err().contains("invalid user name"), "{name:?}");
        }
    }
}
