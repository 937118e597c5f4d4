//! Session tokens, which give read-your-writes across nodes, and the result of a write.

mod text;

use std::sync::Arc;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use text::ParseTokenError;

/// A session token: the ids of all updates that a node had applied, including the write that returned the token.
///
/// A node that [covers](super::Engine::covers) a token shows every write that the writer had seen. Pass the
/// token to a reader that must see at least as much, for example with a redirect to another data centre.
/// Without a token, that reader can still have an earlier state.
///
/// `to_string` and `parse` convert a token to and from a text that needs no escaping in a cookie, a header or a URL.
/// All later versions will parse that text. It has about 30 bytes for each replica id that has ever written, so put a
/// [short token](Written::short_token) in a cookie. The text is not signed, so a client can forge a token. That can only
/// make a wait for the token time out, or end early.
///
/// ```
/// use crdt_sync::proto::Token;
///
/// assert!(Token::default().updates().is_empty());
///
/// let token: Token = "v1.ASNFZ4mrze8BI0VniavN7w.1-17".parse()?;
/// assert_eq!(token.updates().len(), 17);
/// assert_eq!(token.to_string(), "v1.ASNFZ4mrze8BI0VniavN7w.1-17");
/// # Ok::<(), crdt_sync::proto::ParseTokenError>(())
/// ```
#[doc(alias = "causality token")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias = "session token")]
pub struct Token(Arc<CausalContext>);

impl Token {
    /// Returns the token of a node that has applied these updates.
    #[must_use]
    pub fn new(updates: impl Into<Arc<CausalContext>>) -> Self {
        Self(updates.into())
    }

    /// Returns the update ids of the token.
    #[must_use]
    pub fn updates(&self) -> &CausalContext {
        &self.0
    }
}

/// Serialises the token as the set of its update ids.
impl Serialize for Token {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

/// Deserialises a token. Fails if the input is not a valid set of update ids.
impl<'de> Deserialize<'de> for Token {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        CausalContext::deserialize(deserializer).map(Self::new)
    }
}

/// A committed write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written<R> {
    /// The return value of the closure.
    pub value: R,
    /// Covers this write and everything that the node had applied before.
    pub token: Token,
    /// The update id, or `None` if the closure changed nothing.
    pub update: Option<Dot>,
}

impl<R> Written<R> {
    /// Returns a token for the writes of this node alone, up to this one, or `None` if the closure changed nothing.
    ///
    /// The full [`token`](Self::token) names each incarnation of each node that ever wrote. The text of this one has at
    /// most 48 bytes, so it fits a cookie. A node that covers it shows the write. By causal consistency, that node also
    /// shows all updates that the writer had seen.
    ///
    /// ```
    /// use crdt_core::GCounter;
    /// use crdt_sync::proto::{Config, Engine, Now};
    ///
    /// let mut engine = Engine::<GCounter>::new(Config::new("shop"), [1; 32], Now::default())?;
    /// let token = engine.update(Now::default(), |hits| hits.add(1))?.short_token();
    /// assert!(token.is_some_and(|token| engine.covers(&token) && token.updates().replicas() == 1));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    #[doc(alias("cookie", "read your writes"))]
    pub fn short_token(&self) -> Option<Token> {
        let update = self.update?;
        let mut updates = CausalContext::default();
        updates.insert_range(update.replica, 1, update.seq);
        Some(Token::new(updates))
    }

    pub(super) fn new(value: R, token: Token, update: Option<Dot>) -> Self {
        Self { value, token, update }
    }
}
