//! Connects the machine to the [`Escrow`] component.

use std::time::Duration;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use super::{Content, Machine};
use crate::proto::error::UpdateError;
use crate::proto::escrow::{Change, Context, Escrow, View, ViewMut};
use crate::proto::time::Now;

impl Machine {
    pub(crate) fn escrow(&self) -> Escrow<&Self> {
        Escrow::new(self)
    }

    pub(crate) fn escrow_mut(&mut self) -> Escrow<&mut Self> {
        Escrow::new(self)
    }
}

/// Most methods forward to the inherent method of the same name.
impl Context for Machine {
    fn view(&self) -> View<'_> {
        View {
            escrow: &self.escrow,
            config: &self.config,
            state: &self.state,
            peers: &self.peers,
            roster: &self.roster,
            has_store: self.storage.has_store(),
            is_readable: self.content == Content::Readable,
        }
    }

    fn view_mut(&mut self) -> ViewMut<'_> {
        let Self { escrow, config, state, peers, roster, members, counters, rng, .. } = self;
        ViewMut { escrow, config, state, peers, roster, members, counters, rng }
    }

    fn set_time(&mut self, now: Now) {
        self.now = now.mono;
    }

    fn ensure_writer(&mut self, now: Now) {
        self.ensure_writer(now);
    }

    fn begin_write(&mut self, now: Now) -> Result<(), UpdateError> {
        self.begin_write(now)
    }

    fn finish_write(&mut self, change: Change, now: Now) -> Result<Option<Dot>, UpdateError> {
        let (demands, is_withheld) = match change {
            Change::Rights(demands) => (demands, self.escrow.may_be_inherited()),
            Change::Takeover(demands) => (demands, true),
            Change::Shares => (Vec::new(), true),
            Change::Marks => (Vec::new(), false),
        };
        let update = self.finish_write(demands, now)?;
        if is_withheld && update.is_some() {
            self.store_before_sending();
        }
        Ok(update)
    }

    fn may_write_internally(&self) -> bool {
        self.may_write_internally()
    }

    fn doc_version(&self) -> (u64, u64) {
        self.doc_version()
    }

    fn store_before_sending(&mut self) {
        self.storage.hold_back(self.state.log().end());
    }

    fn durable(&self) -> Option<&CausalContext> {
        self.durable()
    }

    fn stores(&self, updates: &CausalContext) -> bool {
        self.storage.holds(updates)
    }

    fn is_stored(&self) -> bool {
        self.is_stored()
    }

    fn other_members(&self) -> Vec<String> {
        self.other_members()
    }

    fn check_stability_within(&mut self, delay: Duration, now: Now) {
        self.check_stability_within(delay, now);
    }
}
