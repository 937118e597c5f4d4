//! The regular look at a document in memory.

use super::effects::HostEffects;
use crate::proto::keepers::shares;
use crate::proto::keepers::view::ClusterView;
use crate::proto::machine::Machine;
use crate::proto::multidoc::eviction::Usage;
use crate::proto::multidoc::policy::{self, LinkContext};

/// Tells the engine of a named document which members its agreements need, and lets it take its shares.
pub(crate) fn name_keepers<H: HostEffects>(host: &mut H, view: &ClusterView, document: &H::Document) {
    if !document.as_ref().is_empty() {
        let needs = host.read(document, |engine| engine.needs(&view.departed));
        view.instruct(host, document.as_ref(), needs);
        if host.read(document, Machine::has_open_deliveries) {
            shares::take(host, document.as_ref());
        }
    }
}

/// Ends the silent substreams of a document, and prepares its eviction. Returns its usage, which
/// [decides](Usage::evicts) on that, and its state hash if a substream has ended.
pub(crate) fn sweep<H: HostEffects>(
    host: &mut H,
    document: &H::Document,
    measure: impl FnOnce(&mut H) -> Usage,
) -> (Usage, Option<u64>) {
    let name = document.as_ref();
    let retired = host.retired();
    let retired = host.read(document, |engine| engine.unretired_among(&retired));
    if !retired.is_empty() {
        host.drive(document, |engine, now| engine.retire_all(&retired, now));
    }
    host.track(document);
    let usage = measure(host);
    let mut compared = None;
    let is_used = |host: &mut H, link: &H::Link| host.link_context(link).mux(|mux| mux.is_used(name));
    // The next sale can come to any host, and need the units of any other one.
    let is_on_sale = !usage.is_full
        && host.read(document, Machine::lists_starts)
        && host.links().iter().any(|link| is_used(host, link));
    for link in host.links() {
        if usage.closes(is_on_sale || is_used(host, &link)) {
            let state = host.read(document, Machine::state_hash);
            if policy::close_idle(&mut host.link_context(&link), name, state) {
                compared = Some(state);
            }
        }
    }
    if usage.evicts() && host.read(document, Machine::lists_starts) {
        // The status keeps the last count while the document rests.
        host.drive(document, Machine::count_stranded);
    }
    (usage, compared)
}
