//! Scans over many documents that do not leave them loaded.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Weak};

use crdt_core::Doc;

use super::host::Host;
use crate::host::net::document::factory::make;
use crate::host::net::tasks::evicted::{self, Content};
use crate::net::document::typed::Document;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::proto::Token;
use crate::proto::machine::Machine;
use crate::proto::names::Key;

/// The stored bytes of an evicted document, from [`Host::resting_copies`].
#[doc(alias = "EvictedCopy")]
pub struct RestingCopy {
    hub: Weak<Hub>,
    content: Content,
}

/// A guard that marks a document for early eviction when dropped, from [`Host::use_once`].
#[derive(Debug)]
#[must_use]
pub struct SingleUse {
    /// `None` if the document was already in regular use, so the program may need it again.
    document: Option<(Weak<Hub>, Key)>,
}

/// # One pass over many documents
impl Host {
    /// Returns the stored copies of evicted documents, without loading them on this host or any peer.
    ///
    /// The result has one entry per name, in order, and ends early once the copies total 256 KiB. An entry is `None` if
    /// the document is loaded, missing, volatile or corrupt. [`open`](Host::open) then returns the document or the
    /// error.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Host, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let host = Host::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
    /// host.open::<OrSet<u32>>("carts/ann").await?.update(|cart| cart.insert(7))?;
    ///
    /// let mut items = 0;
    /// for name in host.documents() {
    ///     let copy = host.resting_copies([&name]).await.pop().flatten();
    ///     items += match copy.and_then(|copy| copy.read::<OrSet<u32>, _>(|cart, _| cart.len())) {
    ///         Some(len) => len,
    ///         None => host.open::<OrSet<u32>>(&name).await?.read(|cart| cart.len())?,
    ///     };
    /// }
    /// assert_eq!(items, 1);
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "evicted_copies")]
    pub async fn resting_copies(
        &self,
        names: impl IntoIterator<Item: AsRef<str>>,
    ) -> Vec<Option<RestingCopy>> {
        let hub = self.hub();
        let names = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        let copy = |content| RestingCopy { hub: Arc::downgrade(hub), content };
        evicted::contents(hub, names).await.into_iter().map(|content| content.map(copy)).collect()
    }

    /// Announces that the program needs a document only once, for example in an import. Call it before [`open`](Host::open),
    /// and drop the result after your handles.
    ///
    /// The document is then evicted after one second instead of [`rest_after`](crate::NetConfig::rest_after), both here
    /// and on peers that do not use it. The call has no effect if the document is already in regular use, or is opened
    /// again later.
    pub fn use_once(&self, name: &str) -> SingleUse {
        let hub = self.hub();
        let key = hub.key_of(name);
        let is_unused = hub.host.documents.find(&key).is_none_or(|document| document.has_only_single_uses());
        SingleUse { document: is_unused.then(|| (Arc::downgrade(hub), key)) }
    }
}

impl RestingCopy {
    /// Returns the size of the copy in bytes. The time of [`read`](Self::read) grows with it.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.content.bytes()
    }

    /// Decodes the copy on this thread, and passes it to `read` with its token.
    ///
    /// Returns `None` if the document has been loaded, changed or deleted since the copy, if it is partial, or if it has
    /// another type.
    pub fn read<T: Replicated, R>(self, read: impl FnOnce(&Doc<T>, &Token) -> R) -> Option<R> {
        let copy: Arc<dyn Any + Send + Sync> = self.content.decode(&*self.hub.upgrade()?, make::<T>)?;
        let copy = copy.downcast::<Document<T>>().ok()?;
        let engine = copy.engine.read();
        Some(read(engine.doc(), &Machine::token(&*engine)))
    }
}

impl fmt::Debug for RestingCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RestingCopy").field("name", &self.content.name).finish_non_exhaustive()
    }
}

impl Drop for SingleUse {
    fn drop(&mut self) {
        if let Some((hub, key)) = &self.document
            && let Some(hub) = hub.upgrade()
            && let Some(document) = hub.host.documents.find(key)
        {
            document.end_single_use();
        }
    }
}
