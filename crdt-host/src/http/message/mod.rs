pub(super) mod body;
pub(super) mod compression;
pub(super) mod conditions;
pub(super) mod media;
pub(super) mod numbers;
pub(super) mod problem;
