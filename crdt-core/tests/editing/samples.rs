//! Random edits of each type, and of each nesting of types.

use crdt_core::codec::Wire;
use crdt_core::view::Reset;
use crdt_core::{
    Crdt, DwFlag, EwFlag, GCounter, GSet, Json, List, LwwMap, LwwRegister, Max, Min, MvRegister, OrMap,
    OrSet, PnCounter, RankedRegister, Resolve, ResolvedRegister, RwSet, Text,
};
use serde::Serialize;

use crate::undo::Rng;

pub(super) trait Sample: Wire + Reset + Serialize {
    /// Makes a random edit. Returns whether it has created or removed a key or an item.
    fn change(editor: &Self::Editor<'_>, rng: &mut Rng) -> bool;
}

pub(super) struct Sum;

impl Resolve<usize> for Sum {
    fn resolve(siblings: &[&usize]) -> usize {
        siblings.iter().copied().sum()
    }
}

/// Defines the edit of each type, and a struct with all types.
macro_rules! leaves {
    ($($field:ident: $leaf:ty = |$editor:ident, $number:ident| $edit:expr;)+) => {
        $(impl Sample for $leaf {
            fn change($editor: &Self::Editor<'_>, dice: &mut Rng) -> bool {
                let $number = dice.below(6);
                $edit;
                false
            }
        })+

        #[derive(Crdt, Serialize)]
        pub(super) struct Leaves {
            $($field: $leaf,)+
        }

        impl Sample for Leaves {
            fn change(editor: &Self::Editor<'_>, dice: &mut Rng) -> bool {
                $(if dice.below(3) == 0 {
                    <$leaf>::change(&editor.$field, dice);
                })+
                false
            }
        }
    };
}

leaves! {
    grown: GCounter = |count, n| count.add(n as u64);
    count: PnCounter = |count, n| if n < 2 { count.sub(1) } else { count.add(n as u64) };
    enabled: EwFlag = |flag, n| if n < 2 { flag.disable() } else { flag.enable() };
    disabled: DwFlag = |flag, n| if n < 2 { flag.disable() } else { flag.enable() };
    latest: LwwRegister<usize> = |register, n| register.set(n);
    all: MvRegister<usize> = |register, n| register.set(n);
    ranked: RankedRegister<(usize, usize)> = |register, n| register.set((n / 2, n));
    resolved: ResolvedRegister<usize, Sum> = |register, n| register.set(n);
    most: Max<usize> = |most, n| most.raise(n);
    least: Min<usize> = |least, n| least.lower(n);
    grown_set: GSet<usize> = |set, n| set.insert(n);
    added_set: OrSet<usize> = |set, n| if !set.remove(&n) { set.insert(n) };
    removed_set: RwSet<usize> = |set, n| if n == 0 { set.remove(&1); } else { set.insert(n) };
    settings: LwwMap<usize, usize> = |map, n| map.insert(n / 2, n);
    text: Text = |text, n| text.insert(n.min(text.len()), "ab ");
    json: Json = |json, n| json.entry("0").unwrap().text().unwrap().push_str(&n.to_string());
}

#[derive(Crdt, Serialize)]
pub(super) struct Record<V: Crdt> {
    #[crdt(required)]
    author: LwwRegister<usize>,
    visits: GCounter,
    content: V,
}

impl<V: Sample> Sample for Record<V> {
    fn change(record: &Self::Editor<'_>, rng: &mut Rng) -> bool {
        if record.author.is_empty() {
            record.author.set(rng.below(3));
        }
        if rng.below(4) == 0 {
            GCounter::change(&record.visits, rng)
        } else {
            V::change(&record.content, rng)
        }
    }
}

impl<V: Sample> Sample for OrMap<usize, V> {
    fn change(map: &Self::Editor<'_>, rng: &mut Rng) -> bool {
        let key = rng.below(2);
        if rng.below(5) == 0 {
            return map.remove(&key);
        }
        let is_new = !map.contains_key(&key);
        V::change(&map.entry(&key), rng) || is_new
    }
}

impl<V: Sample> Sample for List<V> {
    fn change(list: &Self::Editor<'_>, rng: &mut Rng) -> bool {
        let at = rng.below(list.len().max(1));
        match if list.is_empty() { 0 } else { rng.below(7) } {
            0 | 1 => _ = V::change(&list.insert(at), rng),
            2 => list.remove(at),
            _ => return V::change(&list.entry(at), rng),
        }
        true
    }
}
