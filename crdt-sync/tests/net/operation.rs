//! Readiness, status, metrics and the stop of hosts with named documents.
