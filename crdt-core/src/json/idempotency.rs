//! Requests that count once, however often they are sent.

use alloc::vec::Vec;

use siphasher::sip128::SipHasher24;

use super::node::notes::{self, CLAIM, Topic};
use super::{Error, JsonEditor};
use crate::clock::Stamp;
use crate::sort;

/// A document keeps the keys of this time.
const KEPT_MILLIS: u64 = 10 * 60_000;
/// It also keeps this number of the latest keys.
const KEPT_KEYS: usize = 256;
/// About one in this number of requests removes older keys.
const SWEEP: u64 = 64;

impl JsonEditor<'_> {
    /// Begins a request that must count once. Returns `false` if the document has it already: then write nothing.
    ///
    /// Call it at the root, before the changes of the request. `key` is unique for each intent of a user, and `request`
    /// describes the changes. If two replicas run the request before they meet, its [additions](JsonEditor::add) to counters
    /// and its [insertions](JsonEditor::insert) into lists count once afterwards. Its other changes happen twice. So does an
    /// addition or insertion whose first run was reset or removed before the replicas met.
    ///
    /// A document keeps the keys of the last ten minutes, and at least the last 256.
    ///
    /// ```
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// let pay = |doc: &mut Doc<Json>| {
    ///     doc.try_update(&mut Replica::random(), |account| match account.once(b"order 17", b"pay 5")? {
    ///         true => account.entry("paid")?.add(5),
    ///         false => Ok(()),
    ///     })
    /// };
    /// let (mut here, mut there) = (Doc::new(), Doc::new());
    /// let _ = (pay(&mut here)?, pay(&mut here)?, pay(&mut there)?);
    /// here.merge_from(&there);
    /// assert_eq!(serde_json::to_string(&*here)?, r#"{"paid":5}"#);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the document has the key for another request.
    #[doc(alias("idempotency key", "retry", "exactly once"))]
    pub fn once(&self, key: &[u8], request: &[u8]) -> Result<bool, Error> {
        let (high, low) = SipHasher24::new().hash(key).as_u64();
        let (request, _) = SipHasher24::new().hash(request).as_u64();
        let topic = (CLAIM, high, low);
        let known: Vec<u64> =
            self.base.into_iter().flat_map(|base| base.notes_on(topic)).map(|claim| claim.value.1).collect();
        if !known.is_empty() {
            return if known.contains(&request) { Ok(false) } else { Err(Error::KeyReused) };
        }
        let now = self.tx.stamp(None);
        if low % SWEEP == 0 {
            self.forget_keys(now);
        }
        self.write_note(topic, now, request.into());
        self.tx.step.set(Some(notes::hash_of(&[high, low, request])));
        Ok(true)
    }

    /// Returns a name for the next addition or insertion that is equal in each run of a request.
    pub(super) fn next_step(&self) -> Option<u64> {
        self.tx.step.replace(self.tx.step.get().map(|step| notes::hash_of(&[step])))
    }

    fn forget_keys(&self, now: Stamp) {
        let claims =
            self.base.into_iter().flat_map(|base| base.notes()).filter(|(topic, _)| topic.0 == CLAIM);
        let mut claims: Vec<(u64, Topic)> =
            claims.filter_map(|(topic, place)| Some((place.first()?.stamp.millis(), *topic))).collect();
        sort::ascending(&mut claims);
        claims.truncate(claims.len().saturating_sub(KEPT_KEYS));
        for (_, topic) in claims.iter().take_while(|(millis, _)| millis + KEPT_MILLIS < now.millis()) {
            self.notes.open().remove(topic);
        }
    }
}
