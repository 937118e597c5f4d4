//! Periodic maintenance of a loaded document.

use super::effects::HostEffects;
use crate::host::proto::multidoc::eviction::Usage;
use crate::host::proto::multidoc::policy::{self, LinkContext};
use crate::host::proto::replica_hosts::shares;
use crate::host::proto::replica_hosts::view::ClusterView;
use crate::proto::machine::Machine;

/// Passes a named document's engine the members that its stability rounds need, and lets it take its escrow shares.
pub(crate) fn update_replica_hosts<H: HostEffects>(host: &mut H, view: &ClusterView, document: &H::Document) {
    if !document.as_ref().is_empty() {
        let needs = host.read(document, |engine| engine.stability_needs(&view.departed));
        view.configure_stability(host, document.as_ref(), needs);
        if host.read(document, |engine| engine.escrow().has_open_deliveries()) {
            shares::take(host, document.as_ref());
        }
    }
}

/// Closes the idle substreams of a document, and prepares its eviction. Returns its usage, which
/// [decides](Usage::evicts) the eviction, and its state hash if a substream was closed.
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
    let mut closing_hash = None;
    let is_used = |host: &mut H, link: &H::Link| host.link_context(link).mux(|mux| mux.is_used(name));
    // An active bounded counter keeps all substreams open: the next decrement can reach any host, and need the rights
    // of any other.
    let has_active_escrow = !usage.is_full
        && host.read(document, |engine| engine.escrow().moves_rights())
        && host.links().iter().any(|link| is_used(host, link));
    for link in host.links() {
        if usage.closes(has_active_escrow || is_used(host, &link)) {
            let state = host.read(document, Machine::state_hash);
            if policy::close_idle(&mut host.link_context(&link), name, state) {
                closing_hash = Some(state);
            }
        }
    }
    if usage.evicts() && host.read(document, |engine| engine.escrow().moves_rights()) {
        // The status shows this last count while the document is evicted.
        host.drive(document, |engine, now| engine.escrow_mut().count_stranded(now));
    }
    (usage, closing_hash)
}
