//! Tests every type with the `laws` test kit: the merge laws, and the values against a specification.

mod laws;
mod made;
mod subjects;
mod values;
