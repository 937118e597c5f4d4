pub(super) mod call;
pub(super) mod placement;
pub(super) mod seen;
pub(super) mod session;
