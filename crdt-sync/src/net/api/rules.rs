//! Writes that are validated by an application-defined rule.

use crdt_core::{Doc, Offered};

use super::node::Node;
use crate::net::error::TryError;
use crate::net::replicated::Replicated;
use crate::proto::Written;

/// # Checked writes
/// Writes on behalf of users, validated by the same rule as changes from client replicas: see [`Offered`].
impl<T: Replicated> Node<T> {
    /// Edits the document like [`try_update`](Node::try_update), if a rule accepts the change.
    ///
    /// The rule receives the change and the document's prior state. Validation and write are atomic. The rule is not
    /// called for an edit that fails or changes nothing.
    ///
    /// ```
    /// use crdt_core::{Doc, Offered, OrSet};
    /// use crdt_sync::{Node, TryError, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let node = Node::<OrSet<u32>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// let only_adds = |change: &Offered<'_, OrSet<u32>>, _: &Doc<OrSet<u32>>| {
    ///     if change.removed().is_empty() { Ok(()) } else { Err("orders stay") }
    /// };
    /// assert!(node.try_update_if(|orders| Ok(orders.insert(7)), only_adds).is_ok());
    /// let refused = node.try_update_if(|orders| Ok(orders.remove(&7)), only_adds);
    /// assert_eq!(refused.unwrap_err(), TryError::Closure("orders stay"));
    /// assert!(node.read(|orders| orders.contains(&7))?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of the closure or of the rule, or the node's as in [`update`](Node::update). Nothing was written.
    pub fn try_update_if<R, E>(
        &self,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryError<E>> {
        Ok(self.write(|engine, now| engine.try_update_if(now, None, edit, rule))??)
    }
}
