//! The laws of counters, registers, flags, sets, maps and derived structs, one test each.

use super::subjects::{Entangled, Profile};
use crdt_core::crdt_laws;
use crdt_core::laws::Histories;
use crdt_core::{
    BoundedCounter, DwFlag, EwFlag, ExpiringLwwMap, ExpiringMap, GCounter, GSet, LwwMap, LwwRegister, Max,
    Min, MvRegister, OrMap, OrSet, PnCounter, RankedRegister, ResolvedRegister, RwSet,
};

crdt_laws! {
    histories = crate::size::HISTORIES;
    g_counter: GCounter,
    pn_counter: PnCounter,
    lww_register: LwwRegister<u8>,
    mv_register: MvRegister<u8>,
    ranked_register: RankedRegister<(u8, bool)>,
    resolved_register: ResolvedRegister<u8, Entangled>,
    max: Max<u8>,
    min: Min<u8>,
    ew_flag: EwFlag,
    dw_flag: DwFlag,
    bounded_counter: BoundedCounter,
    g_set: GSet<u8>,
    rw_set: RwSet<u8>,
    or_set: OrSet<u8>,
    lww_map: LwwMap<u8, u8>,
    or_map_of_sets: OrMap<u8, OrSet<u8>>,
    or_map_of_counters: OrMap<u8, PnCounter>,
    expiring_map_of_registers: ExpiringMap<bool, LwwRegister<u8>>,
    expiring_map_of_counters: ExpiringMap<bool, GCounter>,
    expiring_lww_map: ExpiringLwwMap<u8, u8>,
    or_map_of_expiring_maps: OrMap<bool, ExpiringMap<bool, GCounter>>,
}

// Few edits of this struct remove an entry. A 32-bit system draws other histories from the same seed, and its first 48 miss a hard case.
crdt_laws! {
    histories = Histories::new(96);
    derived: Profile,
}

#[cfg(feature = "exhaustive")]
crdt_laws! {
    histories = crate::size::HISTORIES;
    or_map_of_flags: OrMap<u8, DwFlag>,
    or_map_of_registers: OrMap<u8, LwwRegister<u8>>,
    or_map_of_lww_maps: OrMap<u8, LwwMap<u8, u8>>,
    or_map_of_maps: OrMap<bool, OrMap<bool, GCounter>>,
    or_map_of_derived: OrMap<u8, Profile>,
    or_map_of_expiring_lww_maps: OrMap<bool, ExpiringLwwMap<bool, u8>>,
    expiring_map_of_sets: ExpiringMap<bool, OrSet<u8>>,
    expiring_map_of_expiring_maps: ExpiringMap<bool, ExpiringMap<bool, PnCounter>>,
}
