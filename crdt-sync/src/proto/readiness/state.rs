//! The states that a member reports about the completeness of its data.

use std::collections::BTreeSet;
use std::fmt;

/// The maximum number of names in the message of [`Silent`].
const MAX_NAMES_SHOWN: usize = 8;

/// Whether a host that keeps all documents may serve requests from its local data. Displays as the variant's name in
/// `snake_case`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum HostState {
    /// The host has started, and does not have the documents of its peers yet. **Not ready.**
    #[default]
    Joining,
    /// The host waits for no peer.
    Complete,
    /// The host reaches no other host. It reads and writes its own data.
    Isolated,
    /// The host gets the changes that it has missed, after a new link or a pause of its process.
    CatchingUp,
    /// The store is older than the tombstones of the cluster, so peers reject it. **Not ready.**
    Refused,
}

impl fmt::Display for HostState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Joining => "joining",
            Self::Complete => "complete",
            Self::Isolated => "isolated",
            Self::CatchingUp => "catching_up",
            Self::Refused => "refused",
        })
    }
}

impl HostState {
    pub(crate) fn is_ready(self) -> bool {
        !matches!(self, Self::Joining | Self::Refused)
    }
}

/// The members that have not responded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "unresponsive members")]
pub struct Silent {
    /// Their names, sorted. The address of a configured peer stands for a member that this host has never reached.
    pub names: Vec<String>,
}

impl Silent {
    /// Returns an error with these names, if there are any.
    pub(crate) fn check<'a>(names: impl IntoIterator<Item = &'a String>) -> Result<(), Self> {
        let names: BTreeSet<&String> = names.into_iter().collect();
        if names.is_empty() { Ok(()) } else { Err(Self { names: names.into_iter().cloned().collect() }) }
    }
}

impl fmt::Display for Silent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (shown, others) = self.names.split_at(self.names.len().min(MAX_NAMES_SHOWN));
        match (shown, others.len()) {
            ([], _) => f.write_str("the other members have not answered"),
            ([name], _) => write!(f, "the member {name} has not answered"),
            (_, 0) => write!(f, "the members {} have not answered", shown.join(", ")),
            (_, more) => write!(f, "the members {} and {more} more have not answered", shown.join(", ")),
        }
    }
}

impl std::error::Error for Silent {}

/// How certain a host is that it has lost no data. The level never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Certainty {
    /// The store was empty or restored.
    #[default]
    Unknown,
    /// For each placement rule, the host has received the data of one complete replica host, or of all hosts.
    Joined,
    /// The host also has the data of all devices, directly or from a complete host. An intact store starts here.
    Complete,
}

/// How far a member has come since its start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Standing {
    /// Whether no clause of the [readiness rule](super::origin) has held yet.
    pub(crate) is_new: bool,
    /// Whether the member has the data of neither a complete member nor all members.
    pub(crate) lacks_donor: bool,
    /// Whether the member knows that it has lost no data.
    pub(crate) is_complete: bool,
    /// Whether the member keeps all named documents.
    pub(crate) keeps_all: bool,
    /// Whether it does, and is in a join that began with an empty store.
    pub(crate) started_empty: bool,
}
