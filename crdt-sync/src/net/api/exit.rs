//! Delivers the writes of a host when a program seems to end, although a handle is left.
//!
//! A detached thread or a static can keep a handle beyond `main`. The end of `main` shows only as the end of its runtime or of its
//! thread. Both also happen in a program that goes on, so they flush the host, and do not stop it.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use tokio::runtime::Handle;

use super::blocking::block_on_node;
use crate::net::hub::Hub;
use crate::net::runtime::NodeRuntime;
use crate::net::tasks::shutdown::exit;

thread_local! {
    static AT_THREAD_END: RefCell<Vec<FlushOnDrop>> = const { RefCell::new(Vec::new()) };
}

struct FlushOnDrop(Weak<Hub>);

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        if let Some(hub) = self.0.upgrade() {
            block_on_node(&hub, exit::flush(hub.clone()));
        }
    }
}

/// Flushes a host at the end of the caller's runtime and thread. Some systems run no destructors for the main thread.
pub(super) fn flush_at_exit(hub: &Arc<Hub>) {
    if matches!(hub.runtime, NodeRuntime::Borrowed(_)) {
        return;
    }
    flush_at_thread_end(hub);
    if let Ok(runtime) = Handle::try_current() {
        let flush = FlushOnDrop(Arc::downgrade(hub));
        let mut ended = hub.ended();
        runtime.spawn(async move {
            let _flush = flush;
            // The channel closes when the host is freed.
            while ended.changed().await.is_ok() {}
        });
    }
}

/// Flushes a host at the end of this thread, or waits there for its shutdown.
pub(super) fn flush_at_thread_end(hub: &Arc<Hub>) {
    let flush = FlushOnDrop(Arc::downgrade(hub));
    // If the thread is already ending, the failed call flushes at once.
    let _ = AT_THREAD_END.try_with(|hosts| {
        let mut hosts = hosts.borrow_mut();
        hosts.retain(|FlushOnDrop(earlier)| earlier.strong_count() > 0);
        hosts.push(flush);
    });
}
