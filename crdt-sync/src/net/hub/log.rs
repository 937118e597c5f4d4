//! Logs the events of engines, and the errors of links and documents. Each warning that can recur has a rate limit.

use std::fmt::Display;
use std::net::SocketAddr;

use super::Hub;
use crate::net::status::warnings::Warning;
use crate::net::transport::link_error::LinkError;
use crate::proto::{Event, MemberState};

impl Hub {
    /// Logs an event of a named document, or of the root document.
    pub(super) fn log_event(&self, document: Option<&str>, event: &Event) {
        match event {
            // Substreams begin and end all the time, while their link stays. They would flood the log.
            Event::PeerUp { peer, name } | Event::PeerDown { peer, name } if document.is_some() => {
                tracing::trace!(document, peer = %name, link = peer.0, "conversation changed");
            }
            Event::PeerUp { peer, name } => tracing::info!(peer = %name, link = peer.0, "peer up"),
            // `Loaded::detach` logs it, because only the driver knows the cause.
            Event::PeerDown { .. } => {}
            Event::Member(member) if document.is_none() && member.state == MemberState::Retired => {
                tracing::info!(node = %self.name, member = member.name, "member retired");
            }
            Event::Evicted { name } => tracing::info!(member = name, "member evicted"),
            Event::WalkStarted { peer, role } => {
                tracing::info!(document, link = peer.0, ?role, "state transfer started");
            }
            Event::WalkFinished { peer, role, outcome } => {
                tracing::info!(document, link = peer.0, ?role, ?outcome, "state transfer finished");
            }
            // It happens once for each document, and the operator needs each name.
            Event::MigrationRepaired { .. } => tracing::warn!(
                document,
                hint = "compare the old fields with the migrated ones before you drop them",
                "migration ran with different data, one copy removed"
            ),
            _ => match self.admit_event(document, event) {
                Some(count) => warn_about(document, event, count),
                None => tracing::trace!(document, ?event, "event"),
            },
        }
    }

    /// Returns the count for the warning about an event, if there is one and it is due. An engine emits some of these events
    /// for each update, and the others again whenever its document is loaded.
    fn admit_event(&self, document: Option<&str>, event: &Event) -> Option<u64> {
        match event {
            Event::Diverged { .. } => self.warnings.admit(Warning::Diverged, document),
            Event::ReplicaIdReused { .. } => self.warnings.admit(Warning::IdReused, document),
            Event::Drift { .. } => self.warnings.admit(Warning::ClockSkew, ()),
            Event::Voided { users, .. } => self.warnings.admit(Warning::Voided, users),
            Event::NearLimit { limit, .. } => self.warnings.admit(Warning::NearLimit, (document, limit)),
            Event::TooLarge { name, .. } => self.warnings.admit(Warning::TooLarge, name),
            Event::Unreadable { .. } => self.warnings.admit(Warning::Unreadable, document),
            Event::HiddenRecords(_) => self.warnings.admit(Warning::HiddenRecords, document),
            _ => None,
        }
    }

    pub(super) fn log_link_error(&self, peer: &str, address: SocketAddr, error: &LinkError) {
        const HINT: &str = "the connection with this peer was rejected; see the error";
        if error.needs_attention()
            && let Some(count) = self.warnings.admit(Warning::LinkRejected, (peer, error.cause()))
        {
            if matches!(error, LinkError::DuplicateName { .. }) {
                tracing::error!(%peer, %address, %error, count, hint = HINT, "refused");
            } else {
                tracing::warn!(%peer, %address, %error, count, hint = HINT, "refused");
            }
        } else {
            tracing::debug!(%peer, %address, %error, "not linked");
        }
    }

    pub(crate) fn log_id_not_stored(&self, document: &str, error: &dyn Display) {
        if let Some(count) = self.warnings.admit(Warning::IdNotStored, ()) {
            tracing::warn!(
                document,
                %error,
                count,
                hint = "bounded counter units from before the restart cannot be spent; repair the disk, and restart",
                "replica id not stored, rights of earlier starts not taken over"
            );
        }
    }
}

/// Logs a warning about the data of a document.
fn warn_about(document: Option<&str>, event: &Event, count: u64) {
    match event {
        Event::Diverged { peer, ours, theirs } => tracing::error!(
            document,
            link = peer.0,
            ours,
            theirs,
            count,
            hint = "the node repairs the data; test the memory of both machines, then report a bug",
            "replicas diverged: same updates, different state"
        ),
        Event::ReplicaIdReused { replica } => tracing::error!(
            document,
            %replica,
            count,
            hint = "was this machine reverted to a memory snapshot? Restart the node with an empty store",
            "replica id reused, replicas may have diverged"
        ),
        Event::Drift { ahead, .. } => tracing::warn!(
            document,
            ?ahead,
            count,
            hint = "clock skew; check NTP on all machines",
            "timestamp ahead of the local clock"
        ),
        Event::Voided { users, .. } => tracing::warn!(
            document,
            ?users,
            count,
            hint = "a tampered browser client sent different writes under one id; block these users",
            "a modified page gave two hosts different contents; both were removed"
        ),
        Event::NearLimit { limit, used, allowed } => tracing::warn!(
            document,
            limit,
            used,
            allowed,
            count,
            hint = "raise this limit, one node at a time",
            "80 % of a limit in use"
        ),
        Event::TooLarge { peer, name, update, size, allowed } => tracing::warn!(
            document,
            link = peer.0,
            peer = %name,
            ?update,
            size,
            allowed,
            count,
            hint = "the peer receives no newer updates until you raise its size limits",
            "data above the limit of a peer"
        ),
        // The texts come from peers: `Debug` escapes them.
        Event::Unreadable { path, reason, entries, .. } => tracing::warn!(
            document,
            ?path,
            ?reason,
            entries,
            count,
            hint = "the value is kept and forwarded; upgrade this node, or fix its type",
            "value not readable by this build"
        ),
        Event::HiddenRecords(hidden) => {
            tracing::warn!(document, %hidden, count, "records hidden by a new field")
        }
        _ => debug_assert!(false, "each admitted event has a warning"),
    }
}
