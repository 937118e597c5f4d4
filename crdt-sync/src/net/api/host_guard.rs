//! Shuts a host down when its last handle is dropped.

use std::sync::Arc;

use super::blocking::{Waited, block_on_node};
use super::exit;
use crate::net::document::reentrancy;
use crate::net::hub::Hub;
use crate::net::tasks::shutdown;
use crate::net::tasks::shutdown::exit::release;

/// A guard that all handles share. Its drop shuts the host down, and waits for that.
pub(crate) struct HostGuard(pub(crate) Arc<Hub>);

impl Drop for HostGuard {
    fn drop(&mut self) {
        let hub = &self.0;
        if reentrancy::is_in_closure() {
            // The shutdown needs the lock that this thread holds, be it of this host or of a peer.
            return reentrancy::drop_after_closures(Self(hub.clone()));
        }
        if !hub.runtime.has_workers() && hub.store_handle.is_configured {
            // A test with a paused clock cannot wait for its own thread, and expects to open the store again.
            shutdown::abort(hub, "dropped");
        }
        if block_on_node(hub, release(hub.clone())) == Waited::TimedOut {
            exit::flush_at_thread_end(hub);
        }
    }
}
