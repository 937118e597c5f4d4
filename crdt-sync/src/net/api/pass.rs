//! One pass over many documents, which leaves none of them in memory.

use std::any::Any;
use std::sync::{Arc, Weak};

use crdt_core::Doc;

use super::host::Host;
use crate::net::document::typed::{Document, make};
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::tasks::documents;
use crate::proto::{Key, Machine, Token};

/// A single use of a document, from [`Host::use_once`]. It ends when this value is dropped.
#[derive(Debug)]
#[must_use]
pub struct SingleUse {
    /// `None` if the program used the document before, and so can need it again.
    document: Option<(Weak<Hub>, Key)>,
}

/// # One pass over many documents
impl Host {
    /// Reads the stored copy of a document that is not in memory. The document stays at rest, and no peer loads it. `read`
    /// also gets the token of the copy.
    ///
    /// Returns `None` if the document is in memory, missing or partial, or if it cannot be read with this type.
    /// [`open`](Host::open) then gives the document or the reason. Each call decodes the document again.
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
    ///     items += match host.read_resting::<OrSet<u32>, _>(&name, |cart, _| cart.len()).await {
    ///         Some(len) => len,
    ///         None => host.open::<OrSet<u32>>(&name).await?.read(|cart| cart.len())?,
    ///     };
    /// }
    /// assert_eq!(items, 1);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn read_resting<T: Replicated, R>(
        &self,
        name: &str,
        read: impl FnOnce(&Doc<T>, &Token) -> R,
    ) -> Option<R> {
        let copy: Arc<dyn Any + Send + Sync> = documents::copy_at_rest(self.hub(), name, make::<T>).await?;
        let copy = copy.downcast::<Document<T>>().ok()?;
        let engine = copy.engine.read();
        Some(read(engine.doc(), &Machine::token(&*engine)))
    }

    /// Announces that the program needs a document only once, for example in an import. Call it before [`open`](Host::open),
    /// and drop the result after your handles.
    ///
    /// The document then leaves memory after a second, instead of [`rest_after`](crate::NetConfig::rest_after), here and on
    /// the peers that do not use it. The call has no effect if the program has the document in ordinary use already, or
    /// opens it again later.
    pub fn use_once(&self, name: &str) -> SingleUse {
        let hub = self.hub();
        let key = hub.key_of(name);
        let is_unused = hub.documents.find(&key).is_none_or(|document| document.has_only_single_uses());
        SingleUse { document: is_unused.then(|| (Arc::downgrade(hub), key)) }
    }

    /// Returns whether the program has opened a document in memory, other than for a [single use](Host::use_once).
    #[must_use]
    pub fn is_in_use(&self, name: &str) -> bool {
        self.hub().find(name).is_some_and(|document| !document.has_only_single_uses())
    }
}

impl Drop for SingleUse {
    fn drop(&mut self) {
        if let Some((hub, key)) = &self.document
            && let Some(hub) = hub.upgrade()
            && let Some(document) = hub.documents.find(key)
        {
            document.end_single_use();
        }
    }
}
