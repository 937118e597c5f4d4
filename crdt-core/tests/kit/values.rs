//! Compares values with specifications that use neither dots nor deltas. Each test runs with one writer per copy, and
//! with one writer for several copies.

use super::subjects::{Entangled, Profile};
use crdt_core::laws::Broken;
use crdt_core::{
    BoundedCounter, DwFlag, EwFlag, ExpiringLwwMap, ExpiringMap, GCounter, GSet, LwwMap, LwwRegister, Max,
    Min, MvRegister, OrMap, OrSet, PnCounter, RankedRegister, ResolvedRegister, RwSet,
};

macro_rules! values {
    ($($(#[$size:meta])* $name:ident: $subject:ty),+ $(,)?) => {$(
        $(#[$size])*
        #[test]
        fn $name() -> Result<(), Broken> {
            println!("{}", crate::size::HISTORIES.check_values::<$subject>()?);
            println!("{}", crate::size::HISTORIES.check_copies::<$subject>()?);
            Ok(())
        }
    )+};
}

/// The law for copies cannot hold here, because two copies can spend the same rights.
#[test]
fn a_bounded_counter_sums_the_edits_that_escrow_rights_cover() -> Result<(), Broken> {
    println!("{}", crate::size::HISTORIES.check_values::<BoundedCounter>()?);
    Ok(())
}

values! {
    a_grow_only_counter_is_the_sum_of_what_no_reset_saw: GCounter,
    a_counter_is_the_sum_of_what_no_reset_saw: PnCounter,
    a_register_shows_the_latest_of_the_writes_that_no_other_saw: LwwRegister<u8>,
    a_multi_value_register_shows_the_writes_that_no_other_saw: MvRegister<u8>,
    a_ranked_register_shows_the_highest_of_the_writes_that_no_other_saw: RankedRegister<(u8, bool)>,
    a_resolved_register_shows_what_the_resolver_makes_of_the_writes_that_no_other_saw:
        ResolvedRegister<u8, Entangled>,
    a_maximum_is_the_largest_value_given: Max<u8>,
    a_minimum_is_the_smallest_value_given: Min<u8>,
    a_flag_is_enabled_if_some_enabling_was_seen_by_no_other_edit: EwFlag,
    a_flag_is_disabled_if_some_disabling_was_seen_by_no_other_edit: DwFlag,
    a_grow_only_set_has_whatever_was_inserted: GSet<u8>,
    a_remove_wins_set_has_what_no_unseen_removal_keeps_out: RwSet<u8>,
    #[cfg(feature = "exhaustive")]
    a_removed_multi_value_register_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<u8, MvRegister<u8>>,
    #[cfg(feature = "exhaustive")]
    a_removed_maximum_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<u8, Max<u8>>,
    #[cfg(feature = "exhaustive")]
    a_removed_flag_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<u8, EwFlag>,
    #[cfg(feature = "exhaustive")]
    a_removed_disable_wins_flag_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<u8, DwFlag>,
    #[cfg(feature = "exhaustive")]
    a_removed_grow_only_set_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<bool, GSet<bool>>,
    #[cfg(feature = "exhaustive")]
    a_removed_remove_wins_set_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<bool, RwSet<bool>>,
    a_set_has_what_some_insertion_put_in_that_no_removal_saw: OrSet<u8>,
    a_map_shows_of_each_key_the_latest_of_the_writes_that_no_other_saw: LwwMap<u8, u8>,
    a_removed_set_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<u8, OrSet<u8>>,
    a_removed_counter_in_a_map_keeps_exactly_what_the_removal_had_not_seen: OrMap<u8, PnCounter>,
    #[cfg(feature = "exhaustive")]
    a_removed_register_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<u8, LwwRegister<u8>>,
    #[cfg(feature = "exhaustive")]
    a_removed_map_of_registers_keeps_what_the_removal_had_not_seen: OrMap<u8, LwwMap<u8, u8>>,
    #[cfg(feature = "exhaustive")]
    maps_nest: OrMap<bool, OrMap<bool, PnCounter>>,
    an_expiring_key_has_the_latest_deadline_unless_a_removal_is_concurrent: ExpiringMap<bool, LwwRegister<u8>>,
    an_expiring_counter_is_the_sum_of_what_no_insertion_or_removal_saw: ExpiringMap<bool, GCounter>,
    #[cfg(feature = "exhaustive")]
    an_expiring_set_has_what_no_insertion_or_removal_saw: ExpiringMap<bool, OrSet<u8>>,
    the_latest_write_of_an_expiring_key_wins_with_its_own_deadline: ExpiringLwwMap<u8, u8>,
    a_removed_expiring_map_loses_the_keys_that_the_removal_saw: OrMap<bool, ExpiringMap<bool, GCounter>>,
    a_struct_shows_what_its_fields_show: Profile,
    #[cfg(feature = "exhaustive")]
    a_removed_struct_in_a_map_keeps_what_the_removal_had_not_seen: OrMap<u8, Profile>,
    #[cfg(feature = "exhaustive")]
    maps_of_maps_of_sets_nest: OrMap<bool, OrMap<bool, OrSet<u8>>>,
}
