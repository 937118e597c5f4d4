//! Read-only queries about the document and its version vector.

use std::hash::Hasher;

use crdt_core::clock::CausalContext;
use crdt_core::{Doc, PnCounter};
use siphasher::sip::SipHasher24;

use super::Machine;
use crate::proto::config::Config;
use crate::proto::token::Token;
use crate::proto::wire::vector;

impl Machine {
    pub(crate) fn vector(&self) -> &CausalContext {
        self.state.applied()
    }

    pub(crate) fn held(&self) -> &CausalContext {
        self.state.held()
    }

    pub(crate) fn token(&self) -> Token {
        Token::new(self.state.applied().clone())
    }

    pub(crate) fn covers(&self, token: &Token) -> bool {
        self.state.applied().is_superset(token.updates())
    }

    pub(crate) fn fingerprint(&self) -> u128 {
        self.state.doc().fingerprint()
    }

    #[cfg(feature = "quic")]
    pub(crate) fn visible_merges(&self) -> u64 {
        self.state.doc().visible_merges()
    }

    /// Returns a hash of the version vector and the state. Equal documents have equal hashes.
    pub(crate) fn state_hash(&self) -> u64 {
        state_hash(self.state.applied(), self.fingerprint())
    }

    /// Returns the state hash of a document without updates. It is the same for all types.
    pub(crate) fn empty_state_hash() -> u64 {
        state_hash(&CausalContext::default(), Doc::<PnCounter>::default().fingerprint())
    }

    /// Returns whether the document has bounded counters, even if their rights move only by hand.
    pub(crate) fn has_rights(&self) -> bool {
        self.state.doc().has_rights()
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.state.is_frozen()
    }

    pub(crate) fn has_old_fragment(&self) -> bool {
        self.state.has_old_fragment()
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Returns a value that tells a later check whether the state has changed.
    pub(super) fn doc_version(&self) -> (u64, u64) {
        (self.state.log().end(), self.state.generation())
    }
}

fn state_hash(updates: &CausalContext, fingerprint: u128) -> u64 {
    let mut hasher = SipHasher24::new();
    hasher.write_u64(vector::hash(updates));
    hasher.write_u128(fingerprint);
    hasher.finish()
}
