//! The causes that keep a new node from joining, with their remedies.

use std::fmt;

/// The maximum number of addresses or names of one kind in the text.
const MAX_SHOWN: usize = 8;

/// Explains why waiting alone may not end a join. Displays as a suffix for the text of that reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JoinObstacles {
    /// The configured addresses at which one side rejects the other.
    pub(in crate::net) rejecting: Vec<String>,
    /// The other configured addresses that the node waits for.
    pub(in crate::net) silent: Vec<String>,
    /// The unreachable members without which no linked member is complete, such as the former members of a backup.
    pub(in crate::net) absent: Vec<String>,
    /// The linked members that wait for an address or for data themselves.
    pub(crate) held_back: Vec<String>,
    /// The unreachable members that may have the announced data.
    pub(crate) members: Vec<String>,
    /// Whether the node must join, but has neither a link nor another address.
    pub(crate) lacks_peers: bool,
}

impl fmt::Display for JoinObstacles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.rejecting.is_empty() {
            write!(
                f,
                "; the connection to {} was rejected, so see the log for the cause, such as another secret, cluster name or \
                 document type",
                list(&self.rejecting)
            )?;
        }
        if !self.silent.is_empty() {
            write!(
                f,
                "; a first start needs a response from {}, so start all listed nodes (in a StatefulSet, with the policy \
                 `Parallel`), let UDP pass between them, remove former addresses, or start the first node of a new \
                 cluster without peers",
                list(&self.silent)
            )?;
        }
        if !self.absent.is_empty() {
            write!(
                f,
                "; no linked member can vouch for the data without {}, so start these members, or `retire` those that are \
                 permanently lost, such as the former members of a restored backup",
                list(&self.absent)
            )?;
        }
        if !self.held_back.is_empty() {
            write!(
                f,
                "; {} cannot finish joining either, so see the readiness there",
                list(&self.held_back)
            )?;
        }
        if !self.members.is_empty() {
            write!(
                f,
                "; the join waits for the data of {}, so start these members, or retire those that are permanently lost",
                list(&self.members)
            )?;
        }
        if self.lacks_peers {
            f.write_str(
                "; `must_join` waits for another node, but none is listed, so add a peer, or omit the option for a \
                 single node and for the first node of a new cluster",
            )?;
        }
        Ok(())
    }
}

fn list(items: &[String]) -> String {
    let (shown, others) = items.split_at(items.len().min(MAX_SHOWN));
    let shown = shown.join(", ");
    if others.is_empty() { shown } else { format!("{shown} and {} more", others.len()) }
}
