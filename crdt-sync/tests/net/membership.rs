//! Stored members, and waits for copies.
