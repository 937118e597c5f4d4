//! Session tokens, which give read-your-writes across nodes, and the result of a write.

mod text;

use std::sync::Arc;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use text::ParseTokenError;

/// A session token: the ids of updates that a reader must see.
///
/// A node that [covers](super::Engine::covers) a token shows every write that the writer had seen. Pass the
/// token to a reader that must see at least as much, for example with a redirect to another data centre.
/// Without a token, that reader can still have an earlier state.
///
/// The [token of a write](Written::token) implies the writes of other nodes only if updates arrive in causal order. That needs
/// streams that deliver each frame once and in order, as those of a `Node` do. If a custom transport can lose, repeat or reorder
/// frames, pass the [token of the whole engine](super::Engine::token).
///
/// `to_string` and `parse` convert a token to and from a text that needs no escaping in a cookie, a header or a URL.
/// All later versions will parse that text. The [token of a write](Written::token) has at most 48 bytes, so it fits a cookie. A
/// token for all data of a node has about 30 bytes for each replica id that has ever written. The text is not signed, so a client
/// can forge a token. That can only make a wait for the token time out, or end early.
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
#[derive(Clone, Debug)]
#[doc(alias = "session token")]
pub struct Token(Updates);

#[derive(Clone, Debug)]
enum Updates {
    /// Usually the version vector of a node.
    Shared(Arc<CausalContext>),
    /// The updates of one writer, which need no allocation.
    Inline(CausalContext),
}

impl Token {
    /// Returns the token of a node that has applied these updates.
    #[must_use]
    pub fn new(updates: impl Into<Arc<CausalContext>>) -> Self {
        Self(Updates::Shared(updates.into()))
    }

    /// Returns the update ids of the token.
    #[must_use]
    pub fn updates(&self) -> &CausalContext {
        match &self.0 {
            Updates::Shared(updates) => updates,
            Updates::Inline(updates) => updates,
        }
    }

    /// Returns the token of this update and all earlier ones of its writer.
    fn up_to(update: Dot) -> Self {
        let mut updates = CausalContext::default();
        updates.insert_range(update.replica, 1, update.seq);
        Self(Updates::Inline(updates))
    }
}

impl Default for Token {
    fn default() -> Self {
        Self(Updates::Inline(CausalContext::default()))
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.updates() == other.updates()
    }
}

impl Eq for Token {}

/// Serialises the token as the set of its update ids.
impl Serialize for Token {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.updates().serialize(serializer)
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
    /// A node that covers this token shows the write, and everything that the writer had applied before.
    ///
    /// The token names only the writer's own updates, because updates arrive in causal order over [reliable streams](Token). If the
    /// closure changed nothing, it names all updates that the node has applied.
    pub token: Token,
    /// The update id, or `None` if the closure changed nothing.
    pub update: Option<Dot>,
}

impl<R> Written<R> {
    /// Returns the [`token`](Self::token) if it is short enough for a cookie, or `None` if the closure changed nothing.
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
        self.update.map(Token::up_to)
    }

    /// `applied` is the node's token after the write.
    pub(super) fn new(value: R, applied: Token, update: Option<Dot>) -> Self {
        Self { value, token: update.map_or(applied, Token::up_to), update }
    }
}
