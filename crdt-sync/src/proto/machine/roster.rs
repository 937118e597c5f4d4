//! The roll of members, and retirement.

use super::{Content, Machine};
use crate::proto::error::{PeerError, RecoverError, RetireError};
use crate::proto::event::Event;
use crate::proto::frame::{Frame, KEEPS_ROLL, READ_ONLY};
use crate::proto::membership::list::{Member, MemberState};
use crate::proto::membership::roster::Roll;
use crate::proto::membership::stability::PAUSE;
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;
use crate::proto::persist::Batch;
use crate::proto::status::Blocker;
use crate::proto::time::Now;

/// The largest number of blockers in a status.
const MAX_BLOCKERS: usize = 16;

impl Machine {
    pub(crate) fn retire(&mut self, name: &str, now: Now) -> Result<(), RetireError> {
        self.now = now.mono;
        let name = name.to_owned();
        if !self.roll.is_kept() {
            return Err(RetireError::Nameless);
        }
        if name == self.roll.own() {
            return Err(RetireError::Own { name });
        }
        if !self.roll.has(&name) {
            return Err(RetireError::Unknown { name });
        }
        if self.peers.values().any(|peer| peer.is_live() && peer.is_member() && peer.name == name) {
            return Err(RetireError::Linked { name });
        }
        self.roll.retire(&name, &self.config);
        self.refuse_retired(now);
        Ok(())
    }

    /// Keeps a roll for a named document, under the name of the host. The members on it are the hosts that ever
    /// exchanged the document. `stored` is the last stored roll.
    pub(crate) fn keep_roll(
        &mut self,
        host: &str,
        stored: &[u8],
        is_blind: bool,
        now: Now,
    ) -> Result<(), RecoverError> {
        self.roll = Roll::named(host, &self.config);
        self.agreement.due = Some(now.mono.saturating_add(PAUSE));
        if is_blind {
            self.content = Content::Blind;
        }
        if stored.is_empty() {
            return Ok(());
        }
        self.roll.recall(stored, &self.config)?;
        self.check_shape()
    }

    /// Returns whether one of these members is retired, but not on the roll of this document.
    pub(crate) fn lacks_retired(&self, retired: &[String]) -> bool {
        // A host that cannot read the document cannot take over rights either, and leaves this to others.
        let is_missing = |name: &String| self.roll.has(name) && !self.roll.is_retired(name);
        self.content == Content::Readable && retired.iter().any(is_missing)
    }

    /// Retires members of a named document that the host has retired.
    pub(crate) fn retire_all(&mut self, retired: &[String], now: Now) {
        self.now = now.mono;
        let known: Vec<&String> = retired.iter().filter(|name| self.roll.has(name)).collect();
        known.into_iter().for_each(|name| self.roll.retire(name, &self.config));
        self.refuse_retired(now);
    }

    /// Returns whether the store has the roll.
    pub(crate) fn is_roll_stored(&self) -> bool {
        self.roll.is_saved()
    }

    /// Returns all retired members.
    pub(crate) fn retired(&self) -> Vec<String> {
        self.roll.retired()
    }

    /// Returns the next batch for the store of a machine without a document. It has the roll only.
    pub(crate) fn poll_roll(&mut self) -> Option<Batch> {
        self.roll.save().map(|members| Batch { members: Some(members), ..Batch::default() })
    }

    /// Returns the members without a connection, if an agreement waits only for them. Returns them once for each look.
    pub(crate) fn take_missing(&mut self) -> Vec<String> {
        std::mem::take(&mut self.agreement.missing)
    }

    pub(crate) fn retire_unlisted(&mut self, now: Now) {
        self.now = now.mono;
        self.roll.complete();
        self.hurry_agreement(now);
    }

    pub(crate) fn recall_roll(&mut self, bytes: &[u8]) -> Result<(), RecoverError> {
        if bytes.is_empty() || !self.roll.is_kept() {
            return Ok(());
        }
        self.roll.recall(bytes, &self.config)?;
        let gone = self.roll.retired();
        gone.iter().for_each(|name| self.members.retire(name));
        self.check_shape()
    }

    /// Returns the hello's feature flags for the roll.
    pub(super) fn roll_features(&self) -> u64 {
        if self.roll.is_kept() { KEEPS_ROLL } else { 0 }
    }

    pub(super) fn greet_on_roll(&mut self, peer: PeerId, name: &str, features: u64, now: Now) {
        // A peer that lets this node only read accepts no roll from it.
        let speaks = features & (KEEPS_ROLL | READ_ONLY) == KEEPS_ROLL;
        self.roll.greeted(peer, name, speaks, &self.config);
        self.hurry_agreement(now);
    }

    pub(super) fn handle_roll(&mut self, peer: PeerId, body: &[u8], now: Now) -> Result<bool, PeerError> {
        let brought = self.roll.handle(peer, body, &self.config);
        self.notice_clones();
        self.accepted_by(peer, now);
        self.refuse_retired(now);
        brought
    }

    pub(super) fn roll_frame(&mut self, peer: PeerId) -> Option<Vec<u8>> {
        if !self.roll.waits(peer) || self.gathers_for(peer) && !self.has_other_frames(peer) {
            return None;
        }
        let body = self.roll.next_body(peer, self.config.batch_bytes)?;
        self.gather_for(peer);
        Some(Frame::Roll(&body).encode())
    }

    /// Returns whether anything except the tables may go to the peer. The roll goes first then: an heir must know each id
    /// of a retired member whose updates it has, or it takes over rights that are used.
    fn has_other_frames(&mut self, id: PeerId) -> bool {
        let sealed_from = self.sealed_from();
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        peer.seal(sealed_from);
        peer.is_ready(self.state.log(), self.state.claims(), self.now) || self.state.donation(id).is_some()
    }

    /// Ends the links to newly retired members, and reports them.
    fn refuse_retired(&mut self, now: Now) {
        for name in self.roll.take_retired() {
            self.members.retire(&name);
            let of_member = self.peers.iter().filter(|(_, peer)| peer.is_member() && peer.name == name);
            let linked: Vec<PeerId> = of_member.map(|(id, _)| *id).collect();
            for id in linked {
                self.fail(id, now);
                self.refused.push_back((id, PeerError::Retired { name: name.clone() }));
            }
            let member = Member { name, addresses: Vec::new(), state: MemberState::Retired };
            self.tell(Event::Member(member));
            self.hurry_agreement(now);
        }
    }

    /// Returns whether removed keys stay because a guest may bring older writes of them.
    pub(super) fn waits_for_guests(&self) -> bool {
        self.roll.has_guests() && !self.config.free_beside_guests
    }

    /// Returns the obstacles to an agreement of all members.
    pub(super) fn blockers(&self) -> Vec<Blocker> {
        let mut blockers = Vec::new();
        if !self.roll.is_kept() {
            return blockers;
        }
        if self.roll.is_open(&self.config) {
            blockers.push(Blocker::Unlisted);
        }
        if self.waits_for_guests() {
            blockers.push(Blocker::Guests);
        }
        // Both lists are sorted.
        let mut here = self.members.here().peekable();
        for name in self.roll.others() {
            while here.next_if(|other| *other < name).is_some() {}
            let is_here = here.next_if_eq(&name).is_some();
            let is_linked = |peer: &Peer| peer.is_live() && peer.is_member() && peer.name == name;
            let linked = self.peers.iter().find(|(_, peer)| is_linked(peer));
            match linked {
                // A node with few links makes the others when it needs them.
                None if self.config.few_links && is_here => {}
                None => blockers.push(Blocker::Away { name: name.to_owned() }),
                Some((id, _)) if !self.roll.speaks(*id) => {
                    blockers.push(Blocker::OldVersion { name: name.to_owned() })
                }
                Some(_) => {}
            }
            if blockers.len() >= MAX_BLOCKERS {
                break;
            }
        }
        blockers
    }
}
