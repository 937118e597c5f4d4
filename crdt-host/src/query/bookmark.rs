//! The cursor for keyset pagination. It depends on no host and no state of the copy, so it works on every replica host.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::digest::{Context, SHA256};

use super::key::Column;

/// A bookmark has at most this many bytes of keys, so that it fits into a query.
const MAX_KEY_BYTES: usize = 1024;
const CHECKSUM_BYTES: usize = 6;

/// The last document of a page.
#[derive(Debug)]
pub(super) struct Bookmark {
    pub(super) name: String,
    /// The document's sort key, possibly truncated.
    pub(super) keys: Vec<u8>,
}

impl Bookmark {
    pub(super) fn parse(text: &str, order: &[Column]) -> Result<Self, String> {
        let bookmark = BASE64.decode(text).ok().and_then(|bytes| Self::from_bytes(&bytes, order));
        bookmark.ok_or_else(|| "`bookmark` must be from an earlier response with the same `sort`".to_owned())
    }

    /// Returns `None` if the bytes are damaged, or belong to another order.
    fn from_bytes(bytes: &[u8], order: &[Column]) -> Option<Self> {
        let (check, content) = bytes.split_at_checked(CHECKSUM_BYTES)?;
        let (len, rest) = content.split_first_chunk()?;
        let (name, keys) = rest.split_at_checked(u16::from_be_bytes(*len).into())?;
        let name = String::from_utf8(name.to_vec()).ok()?;
        if check != checksum(content, order) {
            return None;
        }
        Some(Self { name, keys: keys.to_vec() })
    }

    pub(super) fn encode(name: &str, keys: &[u8], order: &[Column]) -> String {
        let len = (name.len() as u16).to_be_bytes();
        let content = [&len, name.as_bytes(), &keys[..keys.len().min(MAX_KEY_BYTES)]].concat();
        BASE64.encode([checksum(&content, order), content].concat())
    }

    /// Returns whether the sort key may have been truncated.
    pub(super) fn is_truncated(&self) -> bool {
        self.keys.len() == MAX_KEY_BYTES
    }
}

fn checksum(content: &[u8], order: &[Column]) -> Vec<u8> {
    let mut hash = Context::new(&SHA256);
    hash.update(&serde_json::to_vec(order).expect("columns are plain data"));
    hash.update(content);
    hash.finish().as_ref()[..CHECKSUM_BYTES].to_vec()
}
