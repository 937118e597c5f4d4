pub(super) mod connections;
pub(super) mod http2;
