//! Turns the kinds of a read into declarations for a write.
//!
//! A read lists the kind of every path. The host compares each declaration with each key, so identical siblings are
//! collapsed into one declaration with the wildcard `*`. The wildcard cannot be escaped, so a path under a literal `*`
//! key needs a separate write.

use crdt_core::json::{Value, escape_key};

use super::record::{Kinds, Record};

#[derive(Default)]
pub(super) struct Declarations {
    /// The declarations for the main write of the document.
    pub(super) common: Kinds,
    /// The pointer, kind and value of each path that needs a separate write.
    pub(super) separate: Vec<(String, serde_json::Value, Value)>,
}

impl Declarations {
    pub(super) fn from_record(record: &Record) -> Self {
        let mut all = Self { common: record.kinds.clone(), separate: Vec::new() };
        let is_simple = all.common.len() < 16 && all.common.keys().all(|pointer| !pointer.contains("/*"));
        if !is_simple && let Ok(value) = serde_json::from_str(record.content()) {
            let merged = all.collapse(&value, "", false);
            all.common.extend(merged);
        }
        all
    }

    /// Removes the kinds at and under `pointer` from `common`. Returns their collapsed declarations, relative to
    /// `pointer`.
    fn collapse(&mut self, value: &Value, pointer: &str, has_star: bool) -> Kinds {
        let children: Vec<(String, &Value)> = match (self.common.remove(pointer), value) {
            (Some(kind), _) if has_star => {
                self.separate.push((pointer.to_owned(), kind, value.clone()));
                Vec::new()
            }
            (Some(kind), _) => return Kinds::from([(String::new(), kind)]),
            (None, Value::Map(map)) => map.iter().map(|(key, value)| (escape_key(key), value)).collect(),
            (None, Value::List(items)) => (0_usize..).map(|index| index.to_string()).zip(items).collect(),
            (None, _) => Vec::new(),
        };
        let mut child_kinds = Vec::new();
        for (step, child) in &children {
            child_kinds.push((
                step.as_str(),
                self.collapse(child, &format!("{pointer}/{step}"), has_star || step == "*"),
            ));
        }
        if child_kinds.len() > 1 && child_kinds.windows(2).all(|pair| pair[0].1 == pair[1].1) {
            child_kinds = vec![("*", child_kinds.swap_remove(0).1)];
        }
        let mut prefixed = Kinds::new();
        for (step, kinds) in child_kinds {
            prefixed.extend(kinds.into_iter().map(|(rest, kind)| (format!("/{step}{rest}"), kind)));
        }
        prefixed
    }
}
