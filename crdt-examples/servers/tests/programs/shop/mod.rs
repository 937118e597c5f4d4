//! End-to-end tests of `shop-service` processes.

mod alone;
mod cluster;
mod pod;
