pub(super) mod acknowledgement;
pub(super) mod change;
pub(super) mod deletion;
pub(super) mod growth;
pub(super) mod json_patch;
pub(super) mod operation;
pub(super) mod patch;
