//! Splits *deliveries*, increments of a bounded counter in a `Json` document, into one share of rights per replica
//! host. `crdt-core/src/json/shares.rs` has the rules.

use std::ops::{Deref, DerefMut};

use crdt_core::clock::CausalContext;
use crdt_core::json::Taker;
use crdt_core::{Delta, Doc, Json};

use super::{Change, Context, Escrow};
use crate::proto::membership::stability::POLL_INTERVAL;
use crate::proto::time::Now;

/// The estimated size of one share in an update, in bytes.
const SHARE_BYTES: usize = 512;

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Records this node's share of each new delivery in the document `name`. The share is empty unless this node is
    /// one of the replica `hosts`. A device passes `None`.
    pub(crate) fn take_shares(&mut self, name: &str, hosts: Option<&[String]>, now: Now) {
        self.state_mut().is_device = hosts.is_none();
        // A clone, or the next incarnation without a store, would take the share again.
        let may_take = self.view().has_store && !self.is_contested();
        let hosts = if may_take { hosts.unwrap_or_default() } else { &[] };
        let Some(taker) = self.prepare_taker(hosts, now) else { return };
        while self.has_share_for(&taker) {
            if !self.write_shares(now, &|json, limit| json.take_shares(&taker, name, limit)) {
                break;
            }
            self.node.check_stability_within(POLL_INTERVAL, now);
        }
    }

    /// Closes some causally stable deliveries, or bids for their unclaimed units. Returns whether it wrote an update.
    pub(in crate::proto) fn close_deliveries(&mut self, stable: &CausalContext, now: Now) -> bool {
        if !self.has_open_deliveries() || self.is_contested() {
            return false;
        }
        let mut members = self.node.other_members();
        if !self.state().is_device {
            members.push(self.view().roster.local_name().to_owned());
        }
        let Some(taker) = self.prepare_taker(&members, now) else { return false };
        self.write_shares(now, &|json, limit| json.close_deliveries(&taker, stable, limit))
    }

    fn prepare_taker(&mut self, members: &[String], now: Now) -> Option<Taker> {
        // A partial state can contain a delivery without its shares.
        let is_ready = !self.view().state.has_old_fragment()
            && self.node.may_write_internally()
            && !self.needs_id_registration();
        if !is_ready {
            return None;
        }
        self.node.begin_write(now).ok()?;
        Some(Taker::new(self.replica()?, self.view().roster.local_name(), members))
    }

    /// Writes one update, and withholds it from peers until it is durable. Returns whether there was a change.
    fn write_shares(&mut self, now: Now, change: &dyn Fn(&Doc<Json>, usize) -> Delta<Json>) -> bool {
        let mut limit = self.view().config.max_update_bytes.div_ceil(SHARE_BYTES);
        while limit > 0 && self.node.view_mut().state.doc_mut().stage_json(&|json| change(json, limit)) {
            if matches!(self.node.finish_write(Change::Shares, now), Ok(Some(_))) {
                return true;
            }
            // Long paths can make the update exceed its size limit. Retry with fewer shares.
            limit /= 4;
        }
        false
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    pub(crate) fn has_open_deliveries(&self) -> bool {
        self.doc().json().is_some_and(|json| json.has_open_deliveries())
    }

    /// Returns whether a member may still take a share.
    pub(super) fn awaits_share_of(&self, member: &str) -> bool {
        self.doc().json().is_some_and(|json| json.awaits_share_of(member))
    }

    fn has_share_for(&self, taker: &Taker) -> bool {
        self.doc().json().is_some_and(|json| json.has_share_for(taker))
    }
}
