pub(super) mod followers;
pub(super) mod heavy;
pub(super) mod quotas;
pub(super) mod rate;
pub(super) mod usage;
