//! The stories of the demo, and the state that each one must end in.

use std::collections::BTreeSet;
use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use crdt_examples::shop::{Change, View};

use super::cluster::{Cluster, Convergence, Views};
use super::error::Failure;
use super::messages::RegionId::{self, London, SaoPaulo, Tokyo};
use super::report::grouped;

/// One story.
pub(crate) struct Story {
    pub(crate) title: &'static str,
    pub(crate) plot: &'static str,
    /// The parts of each region's state that are printed.
    pub(crate) aspects: &'static [Aspect],
    /// Runs the story. The second argument is the number of updates on each side of a partition.
    pub(crate) play: fn(&mut Cluster, usize) -> Result<Outcome, Failure>,
}

/// The name of a part of the state, and a function that prints it.
type Aspect = (&'static str, fn(&View) -> String);

/// The outcome of a story. Before and after convergence, every region showed its expected state.
pub(crate) struct Outcome {
    pub(crate) before: Views,
    pub(crate) after: Views,
    pub(crate) convergence: Convergence,
    /// The invariant, in words.
    pub(crate) invariant: String,
}

/// All stories. Each one starts with the state at the end of the previous one.
pub(crate) const STORIES: [Story; 7] = [
    Story {
        title: "first writes",
        plot: "each region opens orders before it connects to the others",
        aspects: &[("open orders", open_orders)],
        play: first_writes,
    },
    Story {
        title: "counting",
        plot: "during a network partition, tokyo adds 10 likes and london adds 5",
        aspects: &[("likes", likes)],
        play: counting,
    },
    Story {
        title: "cart",
        plot: "the cart has a book and a pen; during a partition, tokyo removes the book and adds ink,\n\
            while london adds the book again and removes the pen",
        aspects: &[("cart", cart)],
        play: shared_cart,
    },
    Story {
        title: "profile",
        plot: "during a partition, tokyo edits phone and email, then london edits city and email",
        aspects: &[
            ("phone", |view| field(view, "phone")),
            ("city", |view| field(view, "city")),
            ("email", |view| field(view, "email")),
            ("losing email", overruled_email),
        ],
        play: profile,
    },
    Story {
        title: "partition",
        plot: "a partition isolates sao-paulo; both sides open and close orders, and add likes",
        aspects: &[("open orders", open_orders), ("likes", likes)],
        play: partition,
    },
    Story {
        title: "crash",
        plot: "london's process is killed; the others continue, and close orders that london had opened;\n\
            london restarts without its data, and writes immediately",
        aspects: &[("open orders", open_orders), ("likes", likes)],
        play: crash,
    },
    Story {
        title: "causal order",
        plot: "the link between tokyo and sao-paulo fails; tokyo enters an address;\nlondon sees the address, and sends a parcel there",
        aspects: &[("address", |view| field(view, "address")), ("parcel", |view| field(view, "parcel"))],
        play: cause_and_effect,
    },
];

fn first_writes(cluster: &mut Cluster, updates: usize) -> Result<Outcome, Failure> {
    let shared = shared_orders(updates);
    let third = shared.end / 3;
    let opened = |from: u64| (from..from + third).map(Change::Open).collect();
    cluster.write(&[(Tokyo, opened(0)), (London, opened(third)), (SaoPaulo, opened(2 * third))])?;
    let ending = heal_and_check(cluster)?;
    ensure(&ending.after, |view| view.orders.iter().copied().eq(shared.clone()))?;
    Ok(ending.with_invariant(format!("every region has all {} orders", grouped(shared.end))))
}

fn counting(cluster: &mut Cluster, _: usize) -> Result<Outcome, Failure> {
    cluster.partition(&RegionId::ALL)?;
    cluster.write(&[(Tokyo, vec![Change::Count(10)]), (London, vec![Change::Count(5)])])?;
    let ending = heal_and_check(cluster)?;
    ensure(&ending.after, |view| view.likes == 15)?;
    Ok(ending.with_invariant("10 + 5 = 15 in every region"))
}

fn shared_cart(cluster: &mut Cluster, _: usize) -> Result<Outcome, Failure> {
    let book = Change::add("alice", "book");
    cluster.write(&[(Tokyo, vec![book.clone(), Change::add("alice", "pen")])])?;
    cluster.converge(&RegionId::ALL)?;
    cluster.partition(&RegionId::ALL)?;
    let in_tokyo = vec![Change::remove("alice", "book"), Change::add("alice", "ink")];
    cluster.write(&[(Tokyo, in_tokyo), (London, vec![book, Change::remove("alice", "pen")])])?;
    let ending = heal_and_check(cluster)?;
    ensure(&ending.after, |view| view.carts["alice"].iter().eq(["book", "ink"]))?;
    Ok(ending.with_invariant(
        "add wins: london's concurrent add of the book survives tokyo's removal; the pen stays removed",
    ))
}

fn profile(cluster: &mut Cluster, _: usize) -> Result<Outcome, Failure> {
    cluster.write(&[(SaoPaulo, vec![Change::set("email", "alice@example.org")])])?;
    cluster.converge(&RegionId::ALL)?;
    cluster.partition(&RegionId::ALL)?;
    cluster.write(&[(Tokyo, profile_edits("phone", "555-0100", Tokyo))])?;
    // The clocks count milliseconds. The pause makes this write the later one.
    sleep(Duration::from_millis(20));
    cluster.write(&[(London, profile_edits("city", "London", London))])?;
    let ending = heal_and_check(cluster)?;
    let emails = ["alice@london.example.org", "alice@tokyo.example.org"];
    ensure(&ending.after, |view| {
        view.profile["phone"] == ["555-0100"]
            && view.profile["city"] == ["London"]
            && view.profile["email"] == emails
    })?;
    Ok(ending.with_invariant(
        "phone and city both survive; the last write to email wins, and the losing value stays readable",
    ))
}

/// Sets `field`, and an email that names the region.
fn profile_edits(field: &str, value: &str, region: RegionId) -> Vec<Change> {
    vec![Change::set(field, value), Change::set("email", &format!("alice@{region}.example.org"))]
}

fn partition(cluster: &mut Cluster, updates: usize) -> Result<Outcome, Failure> {
    cluster.partition(&[SaoPaulo])?;
    let plan = Plan::new(updates);
    cluster.write(&plan.work)?;
    let ending = heal_and_check(cluster)?;
    let open = plan.expected_open();
    ensure(&ending.after, |view| view.orders == open)?;
    let written = grouped(plan.changes().count());
    let closed = grouped(plan.closed().count());
    Ok(ending.with_invariant(format!(
        "none of {written} updates is lost, and none of the {closed} removals among them is undone;\n\
         add wins: {} orders closed in tokyo and concurrently reopened in sao-paulo stay open",
        grouped(plan.reopened.end)
    )))
}

fn crash(cluster: &mut Cluster, updates: usize) -> Result<Outcome, Failure> {
    let count = updates as u64 / 5;
    let in_london = 4 * ID_STRIDE..4 * ID_STRIDE + count;
    let closed = in_london.start..in_london.start + count / 2;
    let in_sao_paulo = 5 * ID_STRIDE..5 * ID_STRIDE + count;
    cluster.write_replicated(London, &in_london.clone().map(Change::Open).collect::<Vec<_>>())?;
    cluster.kill(London)?;
    cluster.write(&[
        (Tokyo, closed.clone().map(Change::Close).collect()),
        (SaoPaulo, in_sao_paulo.clone().map(Change::Open).collect()),
    ])?;
    cluster.converge(&[Tokyo, SaoPaulo])?;
    let before = cluster.views(&[Tokyo, SaoPaulo])?;
    let mark = cluster.restart(London)?;
    cluster.write(&[(London, vec![Change::Count(1)])])?;
    cluster.converge(&RegionId::ALL)?;
    let convergence = cluster.since(&mark)?;
    let after = cluster.views(&RegionId::ALL)?;
    ensure(&after, |view| {
        let are_open = |mut orders: Range<u64>| orders.all(|order| view.orders.contains(&order));
        let nothing_is_lost = are_open(closed.end..in_london.end) && are_open(in_sao_paulo.clone());
        nothing_is_lost && view.orders.range(closed.clone()).next().is_none()
    })?;
    let holds = format!(
        "london recovers its {} acknowledged orders from its peers, except the {} closed meanwhile",
        grouped(count),
        grouped(closed.end - closed.start)
    );
    Ok(Outcome { before, after, convergence, invariant: holds })
}

fn cause_and_effect(cluster: &mut Cluster, _: usize) -> Result<Outcome, Failure> {
    cluster.cut_link(Tokyo, SaoPaulo)?;
    let before = cluster.views(&RegionId::ALL)?;
    let mark = cluster.mark(&RegionId::ALL)?;
    cluster.write_for(Tokyo, Change::set("address", "7 Mill Lane"), London)?;
    // London sends its own update at once, but waits for a moment before it forwards that of Tokyo.
    cluster.write_for(London, Change::set("parcel", "sent"), SaoPaulo)?;
    let first_sight = cluster.views(&[SaoPaulo])?;
    ensure(&first_sight, |view| field(view, "parcel") == "sent" && field(view, "address") == "7 Mill Lane")?;
    cluster.converge(&RegionId::ALL)?;
    let convergence = cluster.since(&mark)?;
    cluster.heal()?;
    let after = cluster.views(&RegionId::ALL)?;
    let holds = "causal consistency: sao-paulo never shows the parcel without the address".to_owned();
    Ok(Outcome { before, after, convergence, invariant: holds })
}

/// Checks the partitioned regions, heals every partition, and checks them again.
fn heal_and_check(cluster: &mut Cluster) -> Result<Outcome, Failure> {
    for group in cluster.groups() {
        cluster.converge(&group)?;
    }
    let before = cluster.views(&RegionId::ALL)?;
    let convergence = cluster.heal()?;
    let after = cluster.views(&RegionId::ALL)?;
    Ok(Outcome { before, after, convergence, invariant: String::new() })
}

impl Outcome {
    fn with_invariant(self, holds: impl Into<String>) -> Self {
        Self { invariant: holds.into(), ..self }
    }
}

/// Checks the invariant of a story in every region.
fn ensure(views: &Views, holds: impl Fn(&View) -> bool) -> Result<(), Failure> {
    match views.iter().find(|(_, view)| !holds(view)) {
        None => Ok(()),
        Some((place, _)) => Err(Failure::Wrong(format!("{place} does not have the expected final state"))),
    }
}

/// Each region opens orders with numbers from its own multiple of this. The numbers show which region opened
/// an order.
const ID_STRIDE: u64 = 1_000_000;

/// Returns the orders that all regions know before the partition.
fn shared_orders(updates: usize) -> Range<u64> {
    0..updates as u64 / 10 * 3
}

/// The writes during the partition.
struct Plan {
    work: [(RegionId, Vec<Change>); 3],
    /// Orders from before the partition.
    shared: Range<u64>,
    /// Orders that tokyo closes. Sao-paulo opens them again without knowing this.
    reopened: Range<u64>,
}

impl Plan {
    /// Sao-paulo writes as many updates as tokyo and london together. Tokyo closes the first third of the
    /// shared orders, both sides the second, and sao-paulo the last.
    fn new(updates: usize) -> Self {
        let shared = shared_orders(updates);
        let third = shared_orders(updates).end / 3;
        let reopened = 0..third / 2;
        let work = [
            (Tokyo, workload(ID_STRIDE, updates / 2, 0..third, 0..0)),
            (London, workload(2 * ID_STRIDE, updates / 2, third..2 * third, 0..0)),
            (SaoPaulo, workload(3 * ID_STRIDE, updates, third..3 * third, reopened.clone())),
        ];
        Self { work, shared, reopened }
    }

    fn changes(&self) -> impl Iterator<Item = &Change> {
        self.work.iter().flat_map(|(_, changes)| changes)
    }

    fn closed(&self) -> impl Iterator<Item = u64> {
        self.changes()
            .filter_map(|change| if let Change::Close(order) = change { Some(*order) } else { None })
    }

    /// Returns the orders that must be open at the end. It uses plain sets, and the order of arrival has no
    /// effect.
    fn expected_open(&self) -> BTreeSet<u64> {
        let opened = self
            .changes()
            .filter_map(|change| if let Change::Open(order) = change { Some(*order) } else { None });
        let mut open: BTreeSet<u64> = self.shared.clone().chain(opened).collect();
        for order in self.closed() {
            open.remove(&order);
        }
        open.extend(self.reopened.clone());
        open
    }
}

/// Creates `count` updates of one region. Of five updates, two open an order and one counts a like. One
/// closes a shared order, and one closes an order that the region has just opened.
fn workload(first_id: u64, count: usize, mut close: Range<u64>, mut reopen: Range<u64>) -> Vec<Change> {
    let mut opened = first_id..;
    let mut closed = first_id..;
    let mut open = |known: Option<u64>| Change::Open(known.or_else(|| opened.next()).unwrap_or(first_id));
    let mut changes = Vec::with_capacity(count);
    for n in 0..count {
        changes.push(match n % 5 {
            0 => open(None),
            1 => open(reopen.next()),
            2 => Change::Count(1),
            3 => close.next().map_or(Change::Count(1), Change::Close),
            _ => closed.next().map_or(Change::Count(1), Change::Close),
        });
    }
    changes
}

fn likes(view: &View) -> String {
    grouped(view.likes)
}

fn open_orders(view: &View) -> String {
    grouped(view.orders.len())
}

fn cart(view: &View) -> String {
    let items = view.carts.get("alice").into_iter().flatten();
    items.map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn field(view: &View, name: &str) -> String {
    view.profile.get(name).and_then(|values| values.first()).cloned().unwrap_or_default()
}

fn overruled_email(view: &View) -> String {
    view.profile.get("email").map_or(&[][..], |emails| &emails[1..]).join(", ")
}
