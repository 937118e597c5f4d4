//! Tests of the positions, the costs and the memory of the log.

use crdt_core::ReplicaId;

use super::*;

static BYTES: [u8; 2 * SEGMENT_BYTES] = [7; 2 * SEGMENT_BYTES];

fn update(seq: u64, len: usize) -> Update<'static> {
    let id = Dot::new(ReplicaId::from_u128(1), seq);
    Update { id, group: None, bytes: &BYTES[..len], applied_at: Duration::ZERO, is_local: true }
}

fn seqs(seqs: &[u64]) -> CausalContext {
    seqs.iter().map(|seq| update(*seq, 0).id).collect()
}

#[test]
fn positions_outlive_trimming() {
    let mut log = Log::default();
    for seq in 1..=4 {
        log.push(update(seq, 10));
    }
    let mut not_in_log = CausalContext::default();
    assert_eq!(log.trim(3 * (OVERHEAD + 10), &mut not_in_log), Some(1));
    assert_eq!(log.trim(3 * (OVERHEAD + 10), &mut not_in_log), None);
    assert_eq!(not_in_log, seqs(&[1]));
    assert_eq!((log.start(), log.end(), log.len()), (1, 4, 3));
    assert_eq!(log.get(0), None);
    assert_eq!(log.get(1), Some((update(2, 10), 2)));
    assert_eq!(log.get(4), None);
}

#[test]
fn an_empty_update_costs_something() {
    let mut log = Log::default();
    log.push(update(1, 0));
    assert!(log.bytes() > 0);
    assert!(log.trim(0, &mut CausalContext::default()).is_some());
    assert_eq!((log.bytes(), log.len()), (0, 0));
}

/// Many nodes have only a small document.
#[test]
fn a_short_log_takes_little_memory_and_a_long_one_large_segments() {
    let mut log = Log::default();
    let capacity = |log: &Log| log.segments.iter().map(Vec::capacity).sum::<usize>();
    log.push(update(1, 50));
    assert!(capacity(&log) <= 1024, "{} bytes", capacity(&log));
    (2..=10_000).for_each(|seq| log.push(update(seq, 50)));
    assert!(log.segments.len() <= 7 + 10_000 * 50 / (SEGMENT_BYTES - 50) + 1, "{}", log.segments.len());
    assert!(capacity(&log) <= 10_000 * 50 + 2 * SEGMENT_BYTES, "{} bytes", capacity(&log));
}

#[test]
fn updates_keep_their_bytes_over_segments_and_these_go_with_them() {
    let lens = [
        0,
        10,
        SEGMENT_BYTES,
        3,
        SEGMENT_BYTES - 3,
        2 * SEGMENT_BYTES,
        1,
        SEGMENT_BYTES / 2,
        SEGMENT_BYTES / 2,
        9,
    ];
    let mut log = Log::default();
    for (seq, len) in (1..).zip(lens) {
        log.push(update(seq, len));
    }
    for (position, len) in (0..).zip(lens) {
        assert_eq!(log.get(position), Some((update(position + 1, len), position + 1)));
    }
    assert_eq!(log.since(8).map(|update| update.bytes.len()).collect::<Vec<_>>(), [SEGMENT_BYTES / 2, 9]);
    let (segments_before, mut not_in_log) = (log.segments.len(), CausalContext::default());
    while log.len() > 1 {
        log.trim(0, &mut not_in_log);
    }
    assert_eq!(log.get(9), Some((update(10, 9), 10)));
    assert!(segments_before > 3 && log.segments.len() == 1);
    log.trim(0, &mut not_in_log);
    log.push(update(11, 5));
    assert_eq!(log.get(10), Some((update(11, 5), 11)));
}

fn group(members: &[u64]) -> Group {
    Group { ids: seqs(members), bytes: [7; 5].into(), applied_at: Duration::ZERO, is_local: true }
}

/// A reader whose position is inside a group gets the whole group and continues after it.
#[test]
fn a_group_keeps_the_places_of_its_members() {
    let mut log = Log::starting_at(100);
    (1..=9).for_each(|seq| log.push(update(seq, 10)));
    let (before, groups) = (log.bytes(), [group(&[1, 2, 3]), group(&[4, 5])]);
    for (members, numbers) in [(3, &[1, 2, 3][..]), (2, &[4, 5])] {
        log.replace(members, group(numbers));
    }
    let [first, second] = groups.each_ref().map(Group::as_update);
    let at = |position| log.get(position);
    assert_eq!([at(99), at(100), at(102)], [None, Some((first, 103)), Some((first, 103))]);
    assert_eq!([at(103), at(104)], [Some((second, 105)); 2]);
    assert_eq!([at(105), at(109)], [Some((update(6, 10), 106)), None]);
    let since = |position| log.since(position).map(|update| update.id.seq).collect::<Vec<_>>();
    assert_eq!((since(101), since(104)), (vec![3, 5, 6, 7, 8, 9], vec![5, 6, 7, 8, 9]));
    assert_eq!(since(107), [8, 9]);
    assert_eq!((log.start(), log.unmerged_start(), log.end(), log.len()), (100, 105, 109, 9));
    assert_eq!(log.bytes(), before - 5 * (OVERHEAD + 10) + 2 * (OVERHEAD + WRITER_OVERHEAD + 5));
    assert_eq!(log.unmerged_bytes(), 4 * (OVERHEAD + 10));
    assert_eq!((log.find(first.id), log.find(update(6, 0).id)), (None, Some(update(6, 10))));
}

#[test]
fn the_bytes_from_each_position_on_are_known_without_a_scan() {
    let mut log = Log::starting_at(100);
    (1..=9).for_each(|seq| log.push(update(seq, 10 * seq as usize)));
    log.replace(3, group(&[1, 2, 3]));
    log.replace(2, group(&[4, 5]));
    while log.len() > 0 {
        for position in 99..=110 {
            let scanned: usize = log.since(position).map(|update| update.bytes.len()).sum();
            assert_eq!(log.bytes_since(position), scanned as u64, "from {position}");
        }
        log.trim(0, &mut CausalContext::default());
    }
}

/// A scan would find the size of the last update.
#[test]
fn only_the_first_updates_are_read_for_a_lag() {
    let mut log = Log::default();
    (1..=1_063).for_each(|seq| log.push(update(seq, 10)));
    log.push(update(1_064, 1_010));
    let has = |first: u64, last: u64| (first..=last).map(|seq| update(seq, 0).id).collect();
    assert_eq!(log.lag(&has(2, 1_063), 0, 2).bytes, 10 + 11);
    assert_eq!(log.lag(&has(1, 4), 4, 1_060).bytes, 1_060 * 10 + 1_000);
    assert_eq!(log.lag(&has(1, 1_064), 0, 0), LogLag::default());
}

#[test]
fn groups_are_dropped_first_and_whole() {
    let (mut log, mut not_in_log) = (Log::default(), CausalContext::default());
    (1..=6).for_each(|seq| log.push(update(seq, 10)));
    log.replace(3, group(&[1, 2, 3]));
    log.push(Update::group(&seqs(&[6, 7]), &[], Duration::ZERO, false));
    assert_eq!((log.trim(0, &mut not_in_log), not_in_log.len(), log.start()), (Some(3), 3, 3));
    assert_eq!((log.trim(0, &mut not_in_log), not_in_log.len(), log.start()), (Some(1), 4, 4));
    log.trim(0, &mut not_in_log);
    log.trim(0, &mut not_in_log);
    assert_eq!((log.trim(0, &mut not_in_log), not_in_log), (Some(2), seqs(&[1, 2, 3, 4, 5, 6, 7])));
    assert_eq!((log.bytes(), log.unmerged_bytes(), log.len(), log.trim(0, &mut seqs(&[]))), (0, 0, 0, None));
    assert_eq!((log.start(), log.end()), (7, 7));
}
