pub(super) mod caller;
pub(super) mod origin;
pub(super) mod page_checks;
