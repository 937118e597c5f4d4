//! Boolean CRDTs: the enable-wins flag and the disable-wins flag.

use alloc::vec::Vec;
use core::fmt;

use crate::register::{MvRegister, MvRegisterEditor};
use crate::view::{Ids, LocalDot, Order, Place, PlaceEditor, Reset, take_back_through, view_through};

/// An enable-wins flag: it is enabled if one replica enables it while another disables it. It starts disabled.
///
/// | concurrent operations | result |
/// |---|---|
/// | `enable()` and `disable()` | enabled, because `disable()` removes only the writes that it has observed |
/// | `enable()` twice | enabled, until a `disable()` that has observed both |
///
/// If a flag must start enabled, store the opposite, such as `hidden` instead of `shown`. With an `EwFlag`,
/// hiding then wins over a concurrent showing. With a [`DwFlag`], showing wins. (Almeida, Shoker, Baquero
/// 2018, figure "EWFlag".)
///
/// ```
/// use crdt_core::{Doc, EwFlag, Replica, ReplicaId};
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// let (mut here, mut there) = (Doc::<EwFlag>::default(), Doc::<EwFlag>::default());
/// there.merge(here.update(&mut a, |sale| sale.enable()));
/// let off = here.update(&mut a, |sale| sale.disable());
/// let on = there.update(&mut b, |sale| sale.enable());
/// here.merge(on);
/// there.merge(off);
/// assert!(here.is_enabled() && there.is_enabled());
/// ```
#[doc(alias("enable-wins flag", "boolean"))]
#[derive(Clone, Default)]
pub struct EwFlag {
    inner: MvRegister<()>,
}

impl EwFlag {
    /// Returns whether the flag is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.inner.is_empty()
    }

    /// Returns whether the flag is disabled. This is the initial state.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.is_enabled()
    }
}

impl fmt::Debug for EwFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EwFlag").field(&self.is_enabled()).finish()
    }
}

view_through!([] EwFlag, EwFlagEditor<>, MvRegister<()>; { take_back_through!(MvRegister<()>); });

/// Changes an [`EwFlag`] within one update.
pub struct EwFlagEditor<'a> {
    inner: MvRegisterEditor<'a, ()>,
}

impl EwFlagEditor<'_> {
    /// Calls [`enable`](Self::enable) or [`disable`](Self::disable).
    pub fn set(&self, is_enabled: bool) {
        if is_enabled { self.enable() } else { self.disable() }
    }

    /// Enables the flag. On an already enabled flag, the call still matters: it wins over a concurrent `disable()`.
    pub fn enable(&self) {
        self.inner.set(());
    }

    /// Disables the flag by removing the enabling writes that this replica has observed. Sends nothing if the flag is
    /// already disabled.
    pub fn disable(&self) {
        self.inner.clear();
    }

    /// Returns whether the flag is enabled, including the changes of this update.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.inner.is_empty()
    }

    /// Returns whether the flag is disabled, including the changes of this update.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.is_enabled()
    }
}

/// A disable-wins flag: it is disabled if one replica disables it while another enables it. It starts disabled.
///
/// | concurrent operations | result |
/// |---|---|
/// | `enable()` and `disable()` | disabled, regardless of the writes that `disable()` has observed |
/// | `disable()` twice | disabled, until an `enable()` that has observed both |
///
/// Disabling is a write. It stays until the flag is enabled again. The removal of a map key keeps it too, also if
/// the flag is a field of a struct under that key. (Almeida, Shoker, Baquero 2018, the dual
/// of "EWFlag".)
///
/// ```
/// use crdt_core::{Doc, DwFlag, Replica, ReplicaId};
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// let (mut here, mut there) = (Doc::<DwFlag>::default(), Doc::<DwFlag>::default());
/// there.merge(here.update(&mut a, |access| access.enable()));
/// let off = here.update(&mut a, |access| access.disable());
/// let on = there.update(&mut b, |access| access.enable());
/// here.merge(on);
/// there.merge(off);
/// assert!(!here.is_enabled() && !there.is_enabled());
/// ```
#[doc(alias("disable-wins flag", "boolean"))]
#[derive(Clone, Default)]
pub struct DwFlag {
    inner: Place<bool, DisabledFirst>,
}

/// Sorts disabling entries before enabling ones, then larger dots first. The first entry is the value of the flag.
#[derive(Clone, Copy, Debug)]
pub struct DisabledFirst;

impl Order<bool> for DisabledFirst {
    const HAS_STAMPS: bool = false;

    fn precedes(ids: &Ids, new: (LocalDot, &bool), old: (LocalDot, &bool)) -> bool {
        (!new.1, ids.dot(new.0)) > (!old.1, ids.dot(old.0))
    }
}

impl DwFlag {
    /// Returns whether the flag is enabled: it has an enabling entry, and no disabling one.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.inner.first().is_some_and(|enabled| *enabled)
    }

    /// Returns whether the flag is disabled. This is the initial state.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.is_enabled()
    }
}

impl fmt::Debug for DwFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DwFlag").field(&self.is_enabled()).finish()
    }
}

view_through!([] DwFlag, DwFlagEditor<>, Place<bool, DisabledFirst>; {
    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        if !self.is_enabled() && !self.inner.is_empty() {
            each(&self.inner.dots().collect::<Vec<_>>());
        }
    }

    fn discard(editor: &Self::Editor<'_>) {
        <Self as Reset>::reset(editor);
    }

    take_back_through!(Place<bool, DisabledFirst>);
} without reset);

/// Removes the entries that enable the flag. Disabling entries survive a reset, so only a later `enable()` reverts a
/// `disable()`.
impl Reset for DwFlag {
    fn reset(editor: &DwFlagEditor<'_>) {
        if editor.is_enabled() {
            editor.inner.clear();
        }
    }
}

/// Changes a [`DwFlag`] within one update.
pub struct DwFlagEditor<'a> {
    inner: PlaceEditor<'a, bool, DisabledFirst>,
}

impl DwFlagEditor<'_> {
    /// Calls [`enable`](Self::enable) or [`disable`](Self::disable).
    pub fn set(&self, is_enabled: bool) {
        if is_enabled { self.enable() } else { self.disable() }
    }

    /// Enables the flag. This supersedes all writes that this replica has observed.
    pub fn enable(&self) {
        self.inner.write(true);
    }

    /// Disables the flag. On an already disabled flag, the call still matters: it wins over a concurrent `enable()`.
    pub fn disable(&self) {
        self.inner.write(false);
    }

    /// Returns whether the flag is enabled, including the changes of this update.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.inner.read(|marks| !marks.is_empty() && marks.iter().all(|enabled| **enabled))
    }

    /// Returns whether the flag is disabled, including the changes of this update.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.is_enabled()
    }
}
