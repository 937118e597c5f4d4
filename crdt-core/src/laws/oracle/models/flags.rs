//! The specifications of flags.

use super::super::Specified;
use super::super::past::{Act, Past};
use crate::flag::{DwFlag, EwFlag};
use crate::laws::subjects::FlagEdit;

/// Enabled if at least one `enable` survives, meaning that no other edit or reset has observed it.
impl Specified for EwFlag {
    fn expected(past: &Past<FlagEdit>) -> bool {
        past.surviving(|_, _| true).any(|(_, act)| *act == Act::Edit(FlagEdit::Enable))
    }
}

/// Enabled if at least one `enable` survives and no `disable` does. An edit survives if no other edit or reset has
/// observed it.
impl Specified for DwFlag {
    fn expected(past: &Past<FlagEdit>) -> bool {
        let survives = |edit: FlagEdit| past.surviving(|_, _| true).any(|(_, act)| *act == Act::Edit(edit));
        survives(FlagEdit::Enable) && !survives(FlagEdit::Disable)
    }
}
