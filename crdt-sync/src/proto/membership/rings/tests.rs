use std::collections::BTreeMap;

use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::*;

/// The neighbours of each running member. All members in `gone` have stopped.
type Graph = BTreeMap<String, BTreeSet<String>>;

fn names(count: usize, rng: &mut ChaCha12Rng) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    while names.len() < count {
        names.insert(format!("node-{}", rng.random_range(0..1_000_000)));
    }
    names
}

fn rings(own: &str, names: &BTreeSet<String>) -> Rings {
    let mut rings = Rings::default();
    for name in names.iter().filter(|name| *name != own) {
        rings.insert(own, name);
    }
    rings
}

/// Returns the neighbours from the view of one node.
fn view(
    own: &str,
    names: &BTreeSet<String>,
    gone: &BTreeSet<String>,
    min_reachable: usize,
) -> BTreeSet<String> {
    rings(own, names)
        .neighbours(min_reachable, |name| !gone.contains(name))
        .into_iter()
        .map(str::to_owned)
        .collect()
}

fn graph(names: &BTreeSet<String>, gone: &BTreeSet<String>) -> Graph {
    names.difference(gone).map(|own| (own.clone(), view(own, names, gone, 0))).collect()
}

fn edges(graph: &Graph) -> BTreeSet<(&str, &str)> {
    let pairs = graph.iter().flat_map(|(own, others)| others.iter().map(move |other| (own, other)));
    pairs.map(|(a, b)| (a.min(b).as_str(), a.max(b).as_str())).collect()
}

/// Returns how many running members a member reaches over links between running members.
fn reached(graph: &Graph, from: &str) -> usize {
    let (mut seen, mut next) = (BTreeSet::from([from]), vec![from]);
    while let Some(name) = next.pop() {
        let others = graph[name].iter().filter(|other| graph.contains_key(*other));
        next.extend(others.map(String::as_str).filter(|other| seen.insert(other)));
    }
    seen.len()
}

/// Runs `check` on tables of various sizes, in which various fractions of the members have stopped.
fn cases(mut check: impl FnMut(&BTreeSet<String>, &BTreeSet<String>, &mut ChaCha12Rng)) {
    let mut rng = ChaCha12Rng::seed_from_u64(22);
    for count in (1..16).chain([60]) {
        for share in [0.0, 0.1, 0.5, 0.9] {
            let names = names(count, &mut rng);
            let gone = names.iter().skip(1).filter(|_| rng.random_bool(share)).cloned().collect();
            check(&names, &gone, &mut rng);
        }
    }
}

#[test]
fn each_ring_alone_connects_all_members() {
    let names = names(100, &mut ChaCha12Rng::seed_from_u64(1));
    let first = names.first().expect("there are names").as_str();
    for ring in 0..RINGS {
        let (mut seen, mut at) = (BTreeSet::new(), first);
        while seen.insert(at) {
            let here = rings(at, &names);
            let next = here.ring(ring).next().expect("there are others");
            assert_eq!(rings(next, &names).ring(ring).next_back(), Some(at), "both ends agree");
            at = names.get(next).expect("a member");
        }
        assert_eq!((seen.len(), at), (names.len(), first), "ring {ring} has one circle");
    }
}

/// The links of equal tables are the same from both ends. So both sides want a link, or none does.
#[test]
fn equal_tables_give_one_graph_without_islands() {
    cases(|names, gone, _| {
        let graph = graph(names, gone);
        for (own, others) in &graph {
            let reachable = others.iter().filter(|other| !gone.contains(*other));
            for other in reachable {
                assert!(graph[other].contains(own), "{own} and {other}");
            }
            assert!(!others.contains(own));
            assert_eq!(reached(&graph, own), graph.len(), "{own} reaches all");
            if gone.is_empty() {
                assert!(others.len() <= 2 * RINGS as usize);
            }
        }
    });
}

#[test]
fn a_member_that_joins_changes_only_the_links_next_to_it() {
    cases(|names, gone, rng| {
        let before = graph(names, gone);
        let mut more = names.clone();
        more.extend(self::names(1, rng));
        let after = graph(&more, gone);
        let (before, after) = (edges(&before), edges(&after));
        let new = after.difference(&before).filter(|(a, b)| names.contains(*a) && names.contains(*b));
        assert_eq!(new.count(), 0, "old members get no new link to each other");
        if gone.is_empty() {
            assert!(
                before.difference(&after).count() <= RINGS as usize,
                "it steps into one link of each ring"
            );
        }
    });
}

/// The first neighbour in each direction stays one even while it is unreachable. So a node notices when a partition
/// heals.
#[test]
fn a_member_that_stops_stays_a_neighbour_and_gets_a_substitute() {
    cases(|names, gone, rng| {
        let own = names.first().expect("there are names");
        let before = view(own, names, gone, 0);
        let mut more = gone.clone();
        let stopped: Vec<_> = before.iter().filter(|_| rng.random_bool(0.5)).cloned().collect();
        more.extend(stopped);
        let after = view(own, names, &more, 0);
        assert!(after.is_superset(&before));
        let has_substitute = after.iter().any(|name| !more.contains(name));
        assert_eq!(has_substitute, names.len() > more.len() + 1, "if any other member is left");
    });
}

#[test]
fn more_neighbours_are_chosen_on_request_as_long_as_there_are_members() {
    cases(|names, gone, _| {
        let own = names.first().expect("there are names");
        let few = view(own, names, gone, 0);
        for minimum in [1, 10, 60, usize::MAX] {
            let more = view(own, names, gone, minimum);
            let reachable = more.difference(gone).count();
            let all = names.len() - gone.len() - 1;
            assert!(more.is_superset(&few) && reachable >= minimum.min(all));
            assert!(reachable == few.difference(gone).count().max(minimum.min(all)), "no more than that");
        }
    });
}
