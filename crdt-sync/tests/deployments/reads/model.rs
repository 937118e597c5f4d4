//! A document with each type that can have an index, and an oracle that sorts all records for each query.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::{Crdt, Doc, ExpiringLwwMap, ExpiringMap, GCounter, LwwMap, LwwRegister, OrMap, OrSet};
use crdt_sync::index::Query;
use crdt_sync::sim::SimRng;
use crdt_sync::{Index, Node, Snapshots, ValueWatch};
use rand::RngExt;

pub(super) const KEYS: u16 = 600;
/// Sort keys are below this, so many records tie.
const SORT_KEYS: u8 = 20;
const WATCHED: (Bound<u8>, Bound<u8>) = (Bound::Included(3), Bound::Excluded(9));
const WATCHED_LEN: usize = 5;

#[derive(Crdt)]
pub(super) struct App {
    prices: LwwMap<u16, u64>,
    /// Has the type of `prices`, and no index.
    decoy: LwwMap<u16, u64>,
    products: OrMap<u16, Product>,
    tags: OrSet<u16>,
    sessions: Sessions,
}

#[derive(Crdt)]
struct Sessions {
    logins: ExpiringMap<u16, LwwRegister<u64>>,
    pages: ExpiringLwwMap<u16, u64>,
}

#[derive(Crdt)]
struct Product {
    #[crdt(required)]
    price: LwwRegister<u64>,
    sold: GCounter,
}

/// A key, and a number for its value.
type Record = (u16, u64);
type Fields = [Vec<Record>; 5];

fn product_number(product: &Product) -> u64 {
    product.price.get().unwrap() + u64::try_from(product.sold.value()).unwrap()
}

/// Leaves some records out.
fn sort_key((key, number): Record) -> Option<u8> {
    let mixed = u64::from(key) + number;
    (!mixed.is_multiple_of(7)).then_some((mixed % u64::from(SORT_KEYS)) as u8)
}

/// Returns the records of each indexed field, through the reads of its type.
fn records(app: &App, now: Stamp) -> Fields {
    let Sessions { logins, pages } = &app.sessions;
    let mut fields: Fields = [
        app.prices.iter().map(|(key, price)| (*key, *price)).collect(),
        app.products.iter().map(|(key, product)| (*key, product_number(product))).collect(),
        app.tags.iter().map(|key| (*key, 0)).collect(),
        logins.at(now).iter().map(|(key, login)| (*key, *login.get().unwrap())).collect(),
        pages.at(now).iter().map(|(key, page)| (*key, *page)).collect(),
    ];
    for records in &mut fields {
        records.sort_by_key(|record| (sort_key(*record), record.0));
    }
    fields
}

fn within(records: &[Record], range: &(Bound<u8>, Bound<u8>)) -> Vec<Record> {
    Vec::from_iter(
        records.iter().copied().filter(|record| sort_key(*record).is_some_and(|key| range.contains(&key))),
    )
}

/// Changes one key of one field.
pub(super) fn edit(app: &AppEditor<'_>, key: u16, rng: &mut SimRng) {
    let number = rng.random_range(0..100);
    let ttl = Duration::from_secs([2, 6, 600][rng.random_range(0..3)]);
    match rng.random_range(0..16) {
        0 | 1 => app.prices.insert(key, number),
        2 => _ = app.prices.remove(&key),
        3 => app.decoy.insert(key, number),
        4 => app.products.entry(&key).price.set(number),
        5 => app.products.entry(&key).sold.add(number),
        6 => _ = app.products.remove(&key),
        7 | 8 => app.tags.insert(key),
        9 => _ = app.tags.remove(&key),
        10 => app.sessions.logins.insert(key, ttl).set(number),
        11 => _ = app.sessions.logins.touch(&key, ttl),
        12 => _ = app.sessions.logins.remove(&key),
        13 | 14 => app.sessions.pages.insert(key, number, ttl),
        _ => _ = app.sessions.pages.remove(&key),
    }
}

/// Removes most entries, so that the document is repacked.
pub(super) fn purge(node: &Node<App>) {
    let purged = node.update_each((0..KEYS).filter(|key| !key.is_multiple_of(10)), |app, key| {
        app.prices.remove(key);
        app.products.remove(key);
        app.tags.remove(key);
    });
    purged.unwrap();
}

/// Compares one index with the sorted records of its field.
type Check = Box<dyn Fn(&[Record], &mut SimRng)>;

/// The indexes, watches and snapshots of one node.
pub(super) struct Readers {
    node: Node<App>,
    indexes: Vec<(Check, ValueWatch<Vec<Record>>)>,
    snapshots: Snapshots<App>,
    /// Earlier snapshots, with their records.
    kept: Vec<(Arc<Doc<App>>, Fields)>,
}

impl Readers {
    pub(super) fn new(node: &Node<App>) -> Self {
        let login = |login: &LwwRegister<u64>| *login.get().unwrap();
        let prices = node.index(|app| &app.prices, |key, price| sort_key((*key, *price)));
        let products = node.index(|app| &app.products, |key, it| sort_key((*key, product_number(it))));
        let tags = node.index(|app| &app.tags, |key, ()| sort_key((*key, 0)));
        let logins = node.index(|app| &app.sessions.logins, move |key, it| sort_key((*key, login(it))));
        let pages = node.index(|app| &app.sessions.pages, |key, page| sort_key((*key, *page)));
        let indexes = vec![
            checked(prices.unwrap(), |price| *price),
            checked(products.unwrap(), product_number),
            checked(tags.unwrap(), |()| 0),
            checked(logins.unwrap(), login),
            checked(pages.unwrap(), |page| *page),
        ];
        Self { node: node.clone(), indexes, snapshots: node.snapshots(), kept: Vec::new() }
    }

    fn records(&self) -> Fields {
        self.node.read(|app| records(app, self.node.now())).unwrap()
    }

    pub(super) fn check_queries(&self, rng: &mut SimRng) {
        for ((check, _), records) in self.indexes.iter().zip(self.records()) {
            check(&records, rng);
        }
    }

    /// Returns whether each watch has the current records. It runs no query, which would update the index itself.
    pub(super) fn are_watches_current(&self) -> bool {
        let mut watches = self.indexes.iter().zip(self.records());
        watches.all(|((_, watch), all)| {
            watch.get().iter().eq(within(&all, &WATCHED).iter().rev().take(WATCHED_LEN))
        })
    }

    pub(super) fn check_snapshots(&mut self, rng: &mut SimRng) {
        let all_records = |app: &Doc<App>| records(app, Stamp::default());
        let snapshot = self.snapshots.latest().unwrap();
        let (fingerprint, expected) = self.node.read(|app| (app.fingerprint(), all_records(app))).unwrap();
        assert_eq!((snapshot.fingerprint(), &all_records(&snapshot)), (fingerprint, &expected));
        for (earlier, expected) in &self.kept {
            assert_eq!(&all_records(earlier), expected, "a snapshot has changed");
        }
        self.kept.push((snapshot, expected));
        self.kept.retain(|_| rng.random_ratio(1, 2));
    }
}

fn checked<V: 'static>(index: Index<u16, V, u8>, number: fn(&V) -> u64) -> (Check, ValueWatch<Vec<Record>>) {
    let read = move |key: &u16, value: &V| (*key, number(value));
    let watch = index.range(WATCHED).rev().watch(WATCHED_LEN, read).unwrap();
    let check = move |records: &[Record], rng: &mut SimRng| {
        let range = (random_bound(rng), random_bound(rng));
        let mut expected = within(records, &range);
        let mut query = index.range(range);
        if rng.random() {
            query = query.rev();
            expected.reverse();
        }
        assert_eq!(query.count(), Ok(expected.len()), "{range:?}");
        assert_eq!(all_pages(query, rng.random_range(1..80), read), expected, "{range:?}");

        let wanted = rng.random_range(0..SORT_KEYS);
        let only = (Bound::Included(wanted), Bound::Included(wanted));
        assert_eq!(index.find(&wanted, read), Ok(within(records, &only)));
    };
    (Box::new(check), watch)
}

fn random_bound(rng: &mut SimRng) -> Bound<u8> {
    let key = rng.random_range(0..SORT_KEYS);
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded, Bound::Unbounded][rng.random_range(0..4)]
}

fn all_pages<V: 'static>(
    query: Query<u16, V, u8>,
    limit: usize,
    read: impl Fn(&u16, &V) -> Record,
) -> Vec<Record> {
    let mut records = Vec::new();
    let mut cursor = None;
    loop {
        let page = query.clone().after(cursor).page(limit, &read).unwrap();
        assert!(cursor.is_none() || !page.items.is_empty(), "a cursor leads to an empty page");
        assert!(page.items.len() == limit || page.next.is_none(), "a short page is not the last");
        records.extend(page.items);
        cursor = page.next;
        if cursor.is_none() {
            return records;
        }
    }
}
