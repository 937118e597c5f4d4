//! Exact bytes for each rule. `crdt-host/tests/yjs` compares random histories with Yjs itself.

use super::bytes::Error;
use super::causal::Frontier;
use super::encode::Removed;
use super::ranges::Ranges;

/// The client 9 has written `a😀b` into the root `t`.
const TEXT: &[u8] = &[1, 1, 9, 0, 4, 1, 1, b't', 6, b'a', 240, 159, 152, 128, b'b', 0];

fn union(updates: &[&[u8]]) -> Ranges {
    let mut union = Ranges::default();
    for update in updates {
        union.add(union.news(&Ranges::read(update, 100).unwrap()));
    }
    union
}

#[test]
fn a_split_surrogate_pair_becomes_a_replacement_character() {
    let rest = union(&[TEXT]).difference(&[(9, 2)].into(), Removed::Dropped);
    assert_eq!(rest, [1, 1, 9, 2, 132, 9, 1, 4, 239, 191, 189, b'b', 0]);
}

#[test]
fn a_run_after_a_gap_is_sent_and_joins_when_the_gap_is_filled() {
    let key = |clock, letter| [1, 1, 9, clock, 132, 9, clock - 1, 1, letter, 0];
    let open = union(&[TEXT, &key(5, b'd')]);
    assert_eq!(open.vector(), [(9, 4)].into());
    let rest = [1, 3, 9, 3, 132, 9, 2, 1, b'b', 10, 1, 132, 9, 4, 1, b'd', 0];
    assert_eq!(open.difference(&[(9, 3)].into(), Removed::Dropped), rest);
    let closed = union(&[&key(5, b'd'), &key(4, b'c'), TEXT, &key(4, b'x')]).encode(Removed::Dropped);
    assert_eq!(closed, [&TEXT[..8], &[8], "a😀bcd\0".as_bytes()].concat());
}

#[test]
fn a_run_is_repeated_once_when_its_dependencies_have_arrived() {
    let (mut frontier, mut union) = (Frontier::default(), Ranges::default());
    let mut add = |update: &[u8]| {
        frontier.add(&mut union, Ranges::read(update, 100).unwrap()).map(|ready| ready.encode(Removed::Kept))
    };
    let key = |client, clock, left, letter| [1, 1, client, clock, 132, 9, left, 1, letter, 0];
    assert_eq!([add(TEXT), add(&key(8, 0, 5, b'e')), add(&key(9, 5, 4, b'd'))], [None, None, None]);
    let ready = [2, 1, 9, 4, 132, 9, 3, 2, b'c', b'd', 1, 8, 0, 132, 9, 5, 1, b'e', 0];
    assert_eq!(add(&key(9, 4, 3, b'c')).unwrap(), ready);
    assert_eq!(add(&key(9, 6, 5, b'f')), None);
}

#[test]
fn removed_content_stays_only_on_request() {
    let union = union(&[TEXT, &[0, 1, 9, 2, 1, 2, 0, 1]]);
    assert_eq!(
        union.encode(Removed::Dropped),
        [1, 2, 9, 0, 1, 1, 1, b't', 3, 132, 9, 2, 1, b'b', 1, 9, 1, 0, 3]
    );
    assert_eq!(union.encode(Removed::Kept), [&TEXT[..15], &[1, 9, 1, 0, 3]].concat());
}

#[test]
fn content_of_a_removed_parent_is_gone_but_a_cycle_of_neighbours_stays() {
    let nested = [1, 2, 9, 0, 7, 1, 1, b't', 2, 4, 0, 9, 0, 2, b'h', b'i', 1, 9, 1, 0, 3];
    assert_eq!(
        union(&[&nested]).encode(Removed::Dropped),
        [1, 2, 9, 0, 1, 1, 1, b't', 1, 0, 2, 1, 9, 1, 0, 3]
    );
    let cycle = [2, 1, 9, 0, 129, 8, 0, 1, 1, 8, 0, 129, 9, 0, 1, 2, 9, 1, 0, 1, 8, 1, 0, 1];
    assert_eq!(union(&[&cycle]).encode(Removed::Dropped), cycle);
}

#[test]
fn each_limit_holds_exactly() {
    let nested = |depth| [&[1, 1, 9, 0, 8, 1, 1, b't', 1], &[117, 1].repeat(depth)[..], &[126, 0]].concat();
    assert_eq!([128, 129].map(|depth| Ranges::read(&nested(depth), 1).is_ok()), [true, false]);
    assert_eq!(
        [2, 1].map(|limit| Ranges::read(&[0, 1, 9, 2, 0, 1, 2, 1], limit).err()),
        [None, Some(Error::TooManyRanges)]
    );
    assert!((0..TEXT.len()).all(|len| Ranges::read(&TEXT[..len], 1).is_err()));
}
