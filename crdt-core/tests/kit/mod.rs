//! Tests every type with the kit: its laws, and its values by a specification.

mod laws;
mod made;
mod subjects;
mod values;
