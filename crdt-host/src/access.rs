//! Tokens, and the rights that they give.
//!
//! Each line of a token file has a name, the hash of the token, and rights:
//!
//! ```text
//! # name  SHA-256 of the token                                              rights
//! alice   9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08  boards/=write public/=read
//! robot   60303ae22b998861bce3b28f33eec1be758a213c86c93c076dbe9f558c11c752  *=read operator
//! ```
//!
//! A right is a pattern, `=`, and `none`, `read` or `write`. The pattern `START*` or `START` matches all names with this
//! beginning, and `exact:NAME` matches one name. An exact name decides, or else the longest beginning. `operator` gives
//! access to `/status` and `/metrics`. `admin` also permits the commands below `/admin`.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

const RIGHTS: &str = "a right is `operator`, `admin`, or a pattern with `=read`, `=write` or `=none`; a pattern is \
                      `START*` or `exact:NAME`, and has no other `*`";

/// The access to a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// No access. The document looks like one that does not exist.
    None,
    /// Reads only.
    Read,
    /// Reads and changes.
    Write,
}

/// A user with rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The name in the token file.
    pub name: Arc<str>,
    /// The hash of the token.
    hash: [u8; 32],
    rights: Vec<(Pattern, Right)>,
    role: Role,
}

/// The document names to which a right applies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Pattern {
    Prefix(String),
    Exact(String),
}

/// The access to the host itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    User,
    Operator,
    Admin,
}

impl User {
    /// Returns the user of a host without a token file. This user has all rights. Such a host serves only
    /// this machine.
    #[must_use]
    pub fn local() -> Self {
        let rights = vec![(Pattern::Prefix(String::new()), Right::Write)];
        Self { name: "local".into(), hash: [0; 32], rights, role: Role::Admin }
    }

    /// Returns the access to a document.
    #[must_use]
    pub fn right(&self, document: &str) -> Right {
        let matching = self.rights.iter().filter_map(|(pattern, right)| match pattern {
            Pattern::Prefix(start) => document.starts_with(start).then_some((start.len(), *right)),
            Pattern::Exact(name) => (document == name).then_some((usize::MAX, *right)),
        });
        matching.max_by_key(|(rank, _)| *rank).map_or(Right::None, |(_, right)| right)
    }

    /// Returns whether the user may read all documents.
    #[must_use]
    pub fn reads_all(&self) -> bool {
        self.right("") >= Right::Read && self.rights.iter().all(|(_, right)| *right >= Right::Read)
    }

    /// Returns whether the user may read the status and the metrics of the host.
    #[must_use]
    pub fn is_operator(&self) -> bool {
        self.role >= Role::Operator
    }

    /// Returns whether the user may change the cluster, for example retire a member.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.role == Role::Admin
    }
}

/// All users of a token file, by the hashes of their tokens.
#[derive(Clone, Debug, Default)]
pub struct Tokens(HashMap<[u8; 32], Arc<User>>);

impl Tokens {
    /// Reads a token file.
    ///
    /// # Errors
    /// If the file cannot be read or a line is invalid. The text names the line, and never contains a hash.
    pub fn load(path: &Path) -> Result<Self, String> {
        let text = std::fs::read(path).map(|bytes| Encoding::of(&bytes).decode(&bytes));
        let text = text.map_err(|error| {
            format!(
                "cannot read the tokens in {}: {error}; `crdt-host token` makes this file",
                path.display()
            )
        })?;
        Self::parse(&text).map_err(|error| format!("{}, {error}", path.display()))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = HashMap::new();
        for (number, line) in (1..).zip(text.lines()) {
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
            let Some(name) = words.next() else { continue };
            let fault = |reason: &str| format!("line {number}: {reason}");
            let hash = words.next().and_then(bytes).ok_or_else(|| {
                fault("the second word must be the SHA-256 of a token; `crdt-host token` writes such lines")
            })?;
            let mut rights = Vec::new();
            let mut role = Role::User;
            for word in words {
                match word {
                    "operator" => role = role.max(Role::Operator),
                    "admin" => role = Role::Admin,
                    _ if word.contains(char::REPLACEMENT_CHARACTER) => {
                        return Err(fault("save the file as UTF-8"));
                    }
                    _ => rights.push(parse_right(word).ok_or_else(|| fault(RIGHTS))?),
                }
            }
            if has_contradiction(&rights) {
                tracing::warn!(user = name, line = number, "one pattern has two rights; the last one counts");
            }
            let user = Arc::new(User { name: name.into(), hash, rights, role });
            if tokens.insert(hash, user).is_some() {
                return Err(fault("the token is in another line too"));
            }
        }
        Ok(Self(tokens))
    }

    /// Returns the user of a token.
    #[must_use]
    pub fn user(&self, token: &str) -> Option<Arc<User>> {
        // The search compares hashes, so its time tells nothing about the token.
        self.0.get(digest(&SHA256, token.as_bytes()).as_ref()).cloned()
    }

    /// Returns the same user, with the rights of this file. Returns `None` if the token is not in it.
    #[must_use]
    pub fn renewed(&self, user: &User) -> Option<Arc<User>> {
        self.0.get(&user.hash).cloned()
    }

    /// Returns the number of tokens of the user with this name.
    #[must_use]
    pub fn count_of(&self, name: &str) -> usize {
        self.0.values().filter(|user| &*user.name == name).count()
    }

    /// Returns the number of tokens.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there is no token.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns the part of a document name and the right.
fn parse_right(word: &str) -> Option<(Pattern, Right)> {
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

/// Returns whether one pattern has two different rights.
fn has_contradiction(rights: &[(Pattern, Right)]) -> bool {
    let mut seen = HashMap::new();
    rights.iter().any(|(pattern, right)| seen.insert(pattern, right).is_some_and(|other| other != right))
}

/// Reads a hash in hexadecimal digits.
fn bytes(text: &str) -> Option<[u8; 32]> {
    if text.len() != 64 || !text.is_ascii() {
        return None;
    }
    let mut bytes = [0; 32];
    for (at, byte) in bytes.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&text[2 * at..2 * at + 2], 16).ok()?;
    }
    Some(bytes)
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Makes a token of 256 random bits. Returns the token, and the line for the token file.
///
/// # Errors
/// If a name or a right cannot be written in a line, or the operating system has no random numbers.
pub fn make_token(name: &str, rights: &[String]) -> Result<(String, String), String> {
    if name.is_empty() || name.starts_with('#') || name.contains(char::is_whitespace) {
        return Err(format!(
            "{name:?} cannot be the name of a user: a name is one word, and does not begin with `#`"
        ));
    }
    if has_contradiction(&rights.iter().filter_map(|right| parse_right(right)).collect::<Vec<_>>()) {
        return Err("one pattern has two different rights; `write` includes `read`".to_owned());
    }
    if rights.iter().any(|right| right.starts_with('#') || right.contains(char::is_whitespace)) {
        return Err("a right has no spaces, and does not begin with `#`".to_owned());
    }
    let mut secret = [0; 32];
    SystemRandom::new().fill(&mut secret).map_err(|_| "the operating system has no random numbers")?;
    let token = hexadecimal(&secret);
    let hash = hexadecimal(digest(&SHA256, token.as_bytes()).as_ref());
    let line = format!("{name} {hash} {}\n", rights.join(" "));
    match Tokens::parse(&line).map(|tokens| tokens.user(&token)) {
        Ok(Some(user)) if &*user.name == name && line.lines().count() == 1 => Ok((token, line)),
        Ok(_) => Err(format!("{name:?} cannot be the name of a user")),
        Err(_) => Err(RIGHTS.to_owned()),
    }
}

/// Adds a user to a token file, and returns the token. The file gets only its hash. A new file is private.
///
/// # Errors
/// As [`make_token`], or if the file cannot be written.
pub fn add_token(path: &Path, name: &str, rights: &[String]) -> Result<String, String> {
    let (token, line) = make_token(name, rights)?;
    let mut options = std::fs::OpenOptions::new();
    options.create(true).read(true).append(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let written = options.open(path).and_then(|mut file| {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let encoding = Encoding::of(&bytes);
        let text = encoding.decode(&bytes);
        let line_break = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        file.write_all(&encoding.encode(&format!("{line_break}{line}")))
    });
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    Ok(token)
}

/// The encodings in which editors save a file. Those for Windows begin it with a byte order mark.
#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16,
}

impl Encoding {
    fn of(bytes: &[u8]) -> Self {
        if bytes.starts_with(&[0xff, 0xfe]) { Self::Utf16 } else { Self::Utf8 }
    }

    /// Invalid bytes become U+FFFD, because they do no harm in a comment.
    fn decode(self, bytes: &[u8]) -> String {
        let text = match self {
            Self::Utf8 => String::from_utf8_lossy(bytes).into_owned(),
            Self::Utf16 => {
                let units = bytes.as_chunks().0.iter().map(|unit| u16::from_le_bytes(*unit));
                String::from_utf16_lossy(&units.collect::<Vec<_>>())
            }
        };
        text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n")
    }

    fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Self::Utf8 => text.as_bytes().to_vec(),
            Self::Utf16 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_beginning_decides() {
        let rights = ["boards/=write", "boards/secret=none", "*=read"].map(str::to_owned);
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
        let rights = ["*=read", "secret/*=none", "exact:todo=write", "todo=none"].map(str::to_owned);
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
        let rights = ["ä=read".to_owned()];
        let (ann, line) = make_token("ann", &rights).unwrap();
        let text = format!("\u{feff}# users\r\n{}\r\n# bob has left", line.trim());
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.clone().into_bytes(), utf16, [b"# J\xfcrgen\n", line.trim().as_bytes()].concat()] {
            std::fs::write(&path, bytes).unwrap();
            let eve = add_token(&path, "eve", &rights).unwrap();
            let tokens = Tokens::load(&path).unwrap();
            assert_eq!([&ann, &eve].map(|token| tokens.user(token).unwrap().right("ä")), [Right::Read; 2]);
        }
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
            assert!(make_token(name, &[]).unwrap_err().contains("the name of a user"), "{name:?}");
        }
    }
}
