//! Lets a client replica find out that its document was deleted.

use crate::host::proto::deletion::DeletionMark;
use crate::net::api::pipe::Pipe;
use crate::net::env;

impl Pipe {
    /// Continues from the replica's last link, in which this call returned `last`. Pass the default for a new replica. Call it
    /// before the first message.
    ///
    /// Every pipe rejects a copy of a [deleted](crate::Host::delete) document. Given the mark, it also rejects a copy
    /// whose tombstone may have been purged. Send the result to the replica, which saves it once the first message from
    /// [`next`](Pipe::next) arrives. After this call, `next` waits for the replica's first message.
    ///
    /// Returns `None` if this host lacks a deletion that the replica knows of. The replica should retry later.
    #[must_use]
    pub fn resume(&self, last: DeletionMark) -> Option<DeletionMark> {
        self.expect_mark(last.to_bytes());
        let key = self.hub.key_of(&self.document.name);
        let now_ms = env::wall_ms();
        let tombstones = self.hub.host.tombstones.lock();
        if tombstones.compare(&key, last, now_ms).is_lt() {
            return None;
        }
        Some(tombstones.mark(&key, now_ms))
    }
}
