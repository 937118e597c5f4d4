//! Places for state transfers.
