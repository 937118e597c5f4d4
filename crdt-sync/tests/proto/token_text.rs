//! The text of a session token.

use crdt_core::ReplicaId;
use crdt_core::clock::CausalContext;
use crdt_sync::Token;
use crdt_sync::proto::ParseTokenError;
use crdt_sync::sim::SimRng;
use crdt_sync::sim::rand::{RngExt, SeedableRng};

const ID: &str = "ASNFZ4mrze8BI0VniavN7w";

fn token(runs: impl IntoIterator<Item = (u128, u64, u64)>) -> Token {
    let mut updates = CausalContext::default();
    for (id, first, last) in runs {
        updates.insert_range(ReplicaId::from_u128(id), first, last);
    }
    Token::new(updates)
}

/// Draws numbers of all magnitudes, so that ids repeat and runs touch.
fn random_token(rng: &mut SimRng) -> Token {
    token((0..rng.random_range(0..12)).map(|_| {
        let id = rng.random::<u128>() >> [0, 64, 126][rng.random_range(0..3)];
        let first = rng.random::<u64>() >> rng.random_range(0..64);
        (id, first, first.saturating_add(rng.random::<u64>() >> rng.random_range(0..64)))
    }))
}

/// Clients keep these texts, so they never change.
#[test]
fn the_texts_of_version_1_are_fixed() {
    let id = 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef;
    let golden = [
        (token([]), "v1"),
        (token([(id, 1, 17)]), "v1.ASNFZ4mrze8BI0VniavN7w.1-17"),
        (token([(u128::MAX, 1, u64::MAX)]), "v1._____________________w.1-18446744073709551615"),
        (
            token([(0xfb << 120, 2, 2), (0, 5, 9), (0, 1, 3)]),
            "v1.AAAAAAAAAAAAAAAAAAAAAA.1-3_5-9.-wAAAAAAAAAAAAAAAAAAAA.2-2",
        ),
    ];
    for (token, text) in golden {
        assert_eq!(token.to_string(), text);
        assert_eq!(text.parse(), Ok(token));
    }
}

#[test]
fn a_random_token_survives_its_text_which_needs_no_escaping() {
    let mut rng = SimRng::seed_from_u64(1);
    for _ in 0..2_000 {
        let token = random_token(&mut rng);
        let text = token.to_string();
        assert!(text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)), "{text}");
        assert_eq!(text.parse(), Ok(token));
    }
}

#[test]
fn a_damaged_text_is_rejected_or_is_the_text_of_its_token() {
    let mut rng = SimRng::seed_from_u64(2);
    let pieces = ["", ".", "-", "_", "+", "0", "9", "A", "x", " ", "é", "\0"];
    for _ in 0..5_000 {
        let mut text = random_token(&mut rng).to_string();
        let start = rng.random_range(0..text.len());
        let end = text.len().min(start + rng.random_range(0..3));
        text.replace_range(start..end, pieces[rng.random_range(0..pieces.len())]);
        if let Ok(token) = text.parse::<Token>() {
            assert_eq!(token.to_string(), text);
        }
    }
}

#[test]
fn the_error_of_a_bad_text_names_the_cause() {
    let bad = [
        ("", "prefix"),
        ("[[1,2]]", "prefix"),
        ("v2.anything", "unsupported format version 2"),
        ("v01", "shortest form"),
        ("v1.", "replica id"),
        ("v1.IDA.1-1", "replica id"),
        ("v1.ééééééééééé.1-1", "replica id"),
        ("v1.ID", "a range"),
        ("v1.ID.1", "a range"),
        ("v1.ID.1-2_", "a range"),
        ("v1.ID.1-18446744073709551616", "a range"),
        ("v1.ID.0-1", "shortest form"),
        ("v1.ID.01-2", "shortest form"),
        ("v1.ID.+1-2", "shortest form"),
        ("v1.ID.2-1", "ascending"),
        ("v1.ID.1-2_3-4", "shortest form"),
        ("v1.ID.5-6_1-2", "ascending"),
        ("v1.ID.1-1.ID.3-3", "ascending"),
        ("v1.ID.1-1.AAAAAAAAAAAAAAAAAAAAAA.1-1", "ascending"),
        ("v1.AAAAAAAAAAAAAAAAAAAAAB.1-1", "shortest form"),
    ];
    for (text, cause) in bad {
        let error = text.replace("ID", ID).parse::<Token>().unwrap_err();
        assert!(error.to_string().contains(cause), "{text}: {error}");
    }
}

#[test]
fn a_text_has_at_most_256_kib_which_hold_8000_writers() {
    let large = token((0..8_000).map(|id| (id, 1, 999_999)));
    assert_eq!(large.to_string().parse(), Ok(large));
    let limit = 256 * 1024;
    assert!(matches!("x".repeat(limit).parse::<Token>(), Err(ParseTokenError::Malformed { .. })));
    assert_eq!("x".repeat(limit + 1).parse::<Token>(), Err(ParseTokenError::TooLong { len: limit + 1 }));
}
