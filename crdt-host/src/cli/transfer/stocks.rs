//! Gives each stock of an old value its present number, or 0, because the old units may be sold.

use std::collections::{BTreeMap, VecDeque};

use crdt_core::json::{Value, escape_key};

use super::record::Kinds;

pub(super) struct Stocks<'a> {
    pub(super) old: &'a mut Kinds,
    pub(super) present: &'a Kinds,
    /// A line for each number that is not recovered.
    pub(super) notes: String,
}

impl Stocks<'_> {
    /// `now` is the same place in the present document, with its pointer there.
    pub(super) fn keep(&mut self, value: &mut Value, at: &str, now: Option<(&Value, String)>) {
        let units =
            now.as_ref().filter(|(_, at)| is_stock(self.present, at)).map(|(units, _)| (*units).clone());
        if units.is_some() || is_stock(self.old, at) {
            let units = units.unwrap_or_else(|| 0.into());
            if units != *value {
                self.notes += &format!("  the stock {at:?} was {value}, and will be {units}\n");
            }
            *value = units;
            self.old.insert(at.to_owned(), "stock".into());
            return;
        }
        let (now, now_at) = now.unwrap_or((&Value::Null, String::new()));
        match value {
            Value::Map(map) => {
                for (key, child) in map {
                    let step = escape_key(key);
                    self.keep(
                        child,
                        &format!("{at}/{step}"),
                        now.get(key).map(|now| (now, format!("{now_at}/{step}"))),
                    );
                }
            }
            Value::List(items) => {
                let partners = pair(
                    &identities(items, at, self.old),
                    &identities(now.as_list().unwrap_or_default(), &now_at, self.present),
                );
                for ((index, item), partner) in items.iter_mut().enumerate().zip(partners) {
                    self.keep(
                        item,
                        &format!("{at}/{index}"),
                        partner.map(|index| (&now[index], format!("{now_at}/{index}"))),
                    );
                }
            }
            _ => {}
        }
    }
}

fn is_stock(kinds: &Kinds, at: &str) -> bool {
    kinds.get(at).is_some_and(|kind| kind == "stock")
}

/// Returns the fields that can identify each list item: its `id`, or else each plain field that is no stock.
fn identities(items: &[Value], at: &str, kinds: &Kinds) -> Vec<Vec<String>> {
    let of_item = |(index, item): (usize, &Value)| {
        let fields = item.as_map().into_iter().flatten().filter(|(key, value)| match item.get("id") {
            Some(_) => *key == "id",
            None => {
                !matches!(value, Value::Map(_) | Value::List(_))
                    && !is_stock(kinds, &format!("{at}/{index}/{}", escape_key(key)))
            }
        });
        fields.map(|(key, value)| format!("{key:?}{value}")).collect()
    };
    items.iter().enumerate().map(of_item).collect()
}

/// Returns the present index of each old item. That item has the same identity, or the same index and a part of it.
fn pair(old: &[Vec<String>], present: &[Vec<String>]) -> Vec<Option<usize>> {
    let mut free: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
    for (index, identity) in present.iter().enumerate() {
        free.entry(identity).or_default().push_back(index);
    }
    let equal: Vec<_> = old.iter().map(|identity| free.get_mut(identity)?.pop_front()).collect();
    let is_edited = |index: usize| {
        present.get(index).is_some_and(|now| {
            free[now].contains(&index) && now.iter().any(|field| old[index].contains(field))
        })
    };
    equal
        .into_iter()
        .enumerate()
        .map(|(index, equal)| equal.or_else(|| is_edited(index).then_some(index)))
        .collect()
}
