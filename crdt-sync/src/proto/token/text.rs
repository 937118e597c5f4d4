//! The text of a token, for cookies, headers and URLs.
//!
//! ```text
//! token = "v1" *( "." id "." run *( "_" run ) )
//! id    = the 16 bytes of a replica id in base64url without padding, which are 22 characters
//! run   = first "-" last, as decimal sequence numbers from 1
//! ```
//!
//! Each token has exactly one text: ids and runs ascend, runs do not touch, and numbers have no sign or leading zero.
//! Clients keep these texts, so a change needs a new version, and version 1 must stay readable.

use std::fmt;
use std::str::FromStr;

use base64::display::Base64Display;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::{Engine, alphabet};
use crdt_core::ReplicaId;
use crdt_core::clock::{CausalContext, Intervals};

use super::Token;

const VERSION: u32 = 1;
/// Bounds the memory of a parsed token, and the time of each comparison with it. About 8,000 writers fit.
const MAX_TEXT_BYTES: usize = 256 * 1024;
/// Allows unused bits in the last digit, so that one check in `from_str` reports all other spellings of a token.
const BASE64URL: GeneralPurpose =
    GeneralPurpose::new(&alphabet::URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// The reason why a text is not a [`Token`]. Treat the request like one without a token, or reject it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ParseTokenError {
    /// The text exceeds the limit of 256 KiB.
    #[error(
        "cannot parse the token: its {len} bytes exceed the limit of {MAX_TEXT_BYTES}; use a short token"
    )]
    TooLong {
        /// The length of the text in bytes.
        len: usize,
    },
    /// The text has an unknown format version, for example that of a later release.
    #[error("cannot parse the token: unsupported format version {version}")]
    UnsupportedVersion {
        /// The version in the text.
        version: u32,
    },
    /// The text is damaged, or was never a token.
    #[error("cannot parse the token: expected {expected}")]
    Malformed {
        /// A description of the part that is missing or invalid.
        expected: &'static str,
    },
}

/// Writes the token with the characters `A-Z`, `a-z`, `0-9`, `.`, `-` and `_`. Equal tokens have equal texts.
impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{VERSION}")?;
        for (id, seqs) in self.updates().iter() {
            write!(f, ".{}", Base64Display::new(id.as_bytes(), &BASE64URL))?;
            for (index, (first, last)) in seqs.iter().enumerate() {
                let separator = if index == 0 { '.' } else { '_' };
                write!(f, "{separator}{first}-{last}")?;
            }
        }
        Ok(())
    }
}

/// Parses exactly the texts that `Display` writes, up to 256 KiB. That is enough for about 8,000 replica ids. Use a
/// [short token](super::Written::short_token) or serde for more. Memory is linear in the length of the text.
impl FromStr for Token {
    type Err = ParseTokenError;

    fn from_str(text: &str) -> Result<Self, ParseTokenError> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(ParseTokenError::TooLong { len: text.len() });
        }
        let malformed = |expected| ParseTokenError::Malformed { expected };
        let mut parts = text.split('.');
        let version = parts.next().and_then(parse_version).ok_or(malformed("the prefix `v1`"))?;
        if version != VERSION {
            return Err(ParseTokenError::UnsupportedVersion { version });
        }
        let mut sets = Vec::new();
        while let Some(id) = parts.next() {
            let id = parse_id(id).ok_or(malformed("a replica id of 22 base64url characters"))?;
            let seqs = parts.next().and_then(parse_runs).ok_or(malformed("a range such as `1-17`"))?;
            sets.push((id, seqs));
        }
        let token = Self::new(CausalContext::from_iter(sets));
        // One comparison rejects every other spelling of the same updates.
        if token.to_string() != text {
            return Err(malformed("ascending ids and ranges, each in its shortest form"));
        }
        Ok(token)
    }
}

fn parse_version(text: &str) -> Option<u32> {
    text.strip_prefix('v')?.parse().ok()
}

fn parse_id(text: &str) -> Option<ReplicaId> {
    let mut bytes = [0; 16];
    (BASE64URL.decode_slice(text, &mut bytes).ok()? == bytes.len()).then(|| ReplicaId::from_bytes(bytes))
}

fn parse_runs(text: &str) -> Option<Intervals> {
    let mut seqs = Intervals::default();
    for run in text.split('_') {
        let (first, last) = run.split_once('-')?;
        seqs.insert_range(first.parse().ok()?, last.parse().ok()?);
    }
    Some(seqs)
}
