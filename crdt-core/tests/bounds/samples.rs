//! One entry of every type, and a visitor for them.

use std::fmt::Debug;

use crdt_core::codec::Wire;
use crdt_core::{
    BoundedCounter, Crdt, Delta, Doc, DwFlag, EwFlag, GCounter, GSet, LwwMap, LwwRegister, Max, Min,
    MvRegister, OrMap, OrSet, PnCounter, RankedRegister, Replica, ReplicaId, Resolve, ResolvedRegister,
    RwSet,
};

use crate::size::EXHAUSTIVE;

/// A check that runs for every type.
pub(crate) trait Visit {
    /// `one` has one entry. Its sequence number is 1.
    fn visit<T: Wire + Debug>(&mut self, name: &str, one: &Delta<T>);
}

/// A resolver that returns the largest sibling.
#[derive(Debug)]
pub(crate) struct Largest;

impl Resolve<u8> for Largest {
    fn resolve(siblings: &[&u8]) -> u8 {
        siblings.iter().copied().copied().max().unwrap_or_default()
    }
}

#[derive(Crdt, Debug)]
pub(crate) struct Shop {
    sold: PnCounter,
    carts: OrMap<String, OrSet<String>>,
    by_id: OrMap<u8, LwwMap<String, Vec<Vec<u8>>>>,
}

pub(crate) fn first_delta<T: Crdt>(edit: impl FnOnce(T::Editor<'_>)) -> Delta<T> {
    Doc::<T>::default().update(&mut Replica::new(ReplicaId::from_u128(7)), edit)
}

fn text() -> String {
    "ab".to_owned()
}

/// Visits a selection of the public types, plain and nested. The exhaustive run visits all of them.
pub(crate) fn visit_all(visit: &mut impl Visit) {
    visit.visit::<PnCounter>("PnCounter", &first_delta::<PnCounter>(|e| e.sub(300)));
    visit.visit::<BoundedCounter>("BoundedCounter", &first_delta::<BoundedCounter>(|e| e.add(300)));
    visit.visit::<DwFlag>("DwFlag", &first_delta::<DwFlag>(|e| e.enable()));
    visit.visit::<LwwRegister<String>>("LwwRegister", &first_delta::<LwwRegister<String>>(|e| e.set(text())));
    visit.visit::<OrSet<String>>("OrSet", &first_delta::<OrSet<_>>(|e| e.insert(text())));
    visit.visit::<RwSet<u8>>("RwSet", &first_delta::<RwSet<_>>(|e| e.insert(7)));
    let nested = first_delta::<OrMap<String, OrSet<String>>>(|e| e.entry("ab").insert(text()));
    visit.visit::<OrMap<String, OrSet<String>>>("OrMap of OrSet", &nested);
    visit.visit::<Shop>(
        "Shop",
        &first_delta::<Shop>(|e| e.by_id.entry(&7).insert(text(), vec![vec![1], vec![]])),
    );
    if EXHAUSTIVE {
        visit_remaining(visit);
    }
}

fn visit_remaining(visit: &mut impl Visit) {
    visit.visit::<GCounter>("GCounter", &first_delta::<GCounter>(|e| e.add(300)));
    visit.visit::<EwFlag>("EwFlag", &first_delta::<EwFlag>(|e| e.enable()));
    visit.visit::<MvRegister<Vec<u16>>>(
        "MvRegister",
        &first_delta::<MvRegister<Vec<u16>>>(|e| e.set(vec![1, 300])),
    );
    visit.visit::<RankedRegister<(u8, String)>>(
        "RankedRegister",
        &first_delta::<RankedRegister<_>>(|e| e.set((1, text()))),
    );
    visit.visit::<ResolvedRegister<u8, Largest>>(
        "ResolvedRegister",
        &first_delta::<ResolvedRegister<_, Largest>>(|e| e.set(7)),
    );
    visit.visit::<Max<u64>>("Max", &first_delta::<Max<_>>(|e| _ = e.raise(70_000)));
    visit.visit::<Min<i64>>("Min", &first_delta::<Min<_>>(|e| _ = e.lower(-70_000)));
    visit.visit::<GSet<(u8, String)>>("GSet", &first_delta::<GSet<_>>(|e| _ = e.insert((7, text()))));
    visit.visit::<LwwMap<String, f64>>("LwwMap", &first_delta::<LwwMap<_, _>>(|e| e.insert(text(), 0.5)));
    visit.visit::<OrMap<u8, GCounter>>(
        "OrMap of GCounter",
        &first_delta::<OrMap<_, GCounter>>(|e| e.entry(&7).add(1)),
    );
    visit.visit::<OrMap<u8, DwFlag>>(
        "OrMap of DwFlag",
        &first_delta::<OrMap<_, DwFlag>>(|e| e.entry(&7).enable()),
    );
    let nested =
        first_delta::<OrMap<String, OrMap<u8, MvRegister<String>>>>(|e| e.entry("ab").entry(&7).set(text()));
    visit.visit::<OrMap<String, OrMap<u8, MvRegister<String>>>>("OrMap of OrMap of MvRegister", &nested);
    visit.visit::<OrMap<u8, Shop>>(
        "OrMap of Shop",
        &first_delta::<OrMap<_, Shop>>(|e| e.entry(&7).carts.entry("ab").insert(text())),
    );
}
