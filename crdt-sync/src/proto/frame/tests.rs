//! Tests of the exact bytes of every frame, and of invalid frames.

use crdt_core::ReplicaId;

use super::*;

fn config() -> Config {
    let mut config = Config::new("shop");
    config.name = "tokyo".into();
    config
}

fn vector(runs: &[(u128, u64, u64)]) -> CausalContext {
    let mut vector = CausalContext::default();
    for &(id, first, last) in runs {
        vector.insert_range(ReplicaId::from_u128(id), first, last);
    }
    vector
}

fn span(first: u64, blocks: u64, hash: u64) -> Span {
    Span { first, blocks, hash }
}

fn levels(needed: u64, wished: u64) -> Levels {
    Levels { needed, desired: wished }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

const ID_1: &str = "00000000000000000000000000000001";
const ID_2: &str = "00000000000000000000000000000002";

/// 16 MiB, 64 MiB, 16,384 and 32,768.
const LIMITS: &str = "8080800880808020808001808002";

/// Every frame except hello and updates, with its bytes.
fn golden() -> Vec<(Frame<'static>, String)> {
    let some = || vector(&[(1, 1, 300), (2, 1, 1), (2, 4, 5)]);
    let some_hex = format!("02{ID_1}0100ab02{ID_2}0200000101");
    vec![
        (Frame::Applied(vector(&[(2, 4, 4)])), format!("010301{ID_2}010300")),
        (Frame::Durable(vector(&[(2, 4, 4)])), format!("010c01{ID_2}010300")),
        (Frame::Save(vector(&[(2, 4, 4)])), format!("011a01{ID_2}010300")),
        (
            Frame::Prune(vector(&[(1, 1, 1), (2, 1, 1)]).iter().map(|(id, _)| id).collect()),
            format!("010d02{ID_1}{ID_2}"),
        ),
        (Frame::Rewind { id: 7, updates: some() }, format!("012407{some_hex}")),
        (Frame::Rewound { id: 7 }, "012507".into()),
        (Frame::Pull { span_ms: 200, updates: some() }, format!("0126c801{some_hex}")),
        (Frame::Pulled, "0127".into()),
        (Frame::Handoff(Handoff::Offer(IdOffer { rank: 9, is_stopping: true })), "0128000901".into()),
        (Frame::Handoff(Handoff::Request { nonce: 7 }), "01280107".into()),
        (
            Frame::Handoff(Handoff::Grant {
                nonce: 7,
                after: some(),
                ids: vec![SpareId { id: ReplicaId::from_bytes([0xab; 16]), last_update: 2, last_dot: 5 }],
            }),
            format!("01280207{some_hex}01{}0205", "ab".repeat(16)),
        ),
        (Frame::Handoff(Handoff::Ack), "012803".into()),
        (Frame::Ask { id: 300 }, "0104ac02".into()),
        (Frame::Mesh { is_inside: true, needs_reporters: false }, "01210100".into()),
        (
            Frame::Confirm(Confirmation {
                level: AckLevel::Stored,
                checksum: 7,
                changes: [IncarnationTag::from_nonce([5; 16])].into(),
                updates: vector(&[(2, 4, 4)]),
            }),
            format!("012201070000000000000001050505050505050501{ID_2}010300"),
        ),
        (Frame::Vector { id: 7, updates: vector(&[]) }, "01050700".into()),
        (Frame::Vector { id: 7, updates: some() }, format!("010507{some_hex}")),
        (Frame::Offer(vector(&[(1, 1, 1)])), format!("010601{ID_1}010000")),
        (Frame::Request { id: 1, context: vector(&[(1, 1, 2)]) }, format!("01070101{ID_1}010001")),
        (
            Frame::Begin {
                id: 1,
                updates: vector(&[(1, 1, 1)]),
                parts: vector(&[]),
                unseen: vector(&[(2, 3, 3)]),
            },
            format!("01080101{ID_1}0100000001{ID_2}010200"),
        ),
        (
            Frame::Compare { id: 1, index: 2, spans: vec![span(0, 1, 5), span(300, 2, 6)] },
            "010e0102020000050000000000 0000ab02010600000000000000".replace(' ', ""),
        ),
        (Frame::Compared { id: 1, index: 2, spans: vec![] }, "010f010200".into()),
        (Frame::Chunk { id: 1, index: 2, last: true, bytes: b"abc" }, "0109010201616263".into()),
        (Frame::End { id: 1, chunks: 3 }, "010a0103".into()),
        (Frame::Abort { id: 1, reason: AbortReason::Busy }, "010b0101".into()),
        (Frame::Abort { id: 1, reason: AbortReason::Overflow }, "010b0102".into()),
        (Frame::Abort { id: 1, reason: AbortReason::Standstill }, "010b0103".into()),
        (Frame::Part { last: false, bytes: b"abc" }, "011400616263".into()),
        (
            Frame::News { id: 7, hash: 0x0102, updates: vector(&[(1, 1, 1)]) },
            format!("011507020100000000000001{ID_1}010000"),
        ),
        (Frame::Clock { wall_ms: 300, response: &[1, 5, 7, 0] }, "0129ac0201050700".into()),
        (Frame::All { id: 300 }, "0116ac02".into()),
        (Frame::Writer { id: ReplicaId::from_u128(2), leaving: false }, format!("0111{ID_2}00")),
        (Frame::Want(vec![(levels(1, 300), b"ab"), (levels(0, 9), b"")]), "01120201ac02026162000900".into()),
    ]
}

fn decode(bytes: &[u8]) -> Result<Frame<'_>, PeerError> {
    let config = config();
    let (kind, from) = open(bytes, &config)?;
    Frame::decode(kind, from)
}

fn hello() -> Hello {
    let (nonce, fingerprint, updates) = ([9; 16], 5, vector(&[(1, 1, 2)]));
    Hello {
        features: BASELINE,
        nonce,
        limits: config().peer_limits(),
        volatile: true,
        partial: false,
        fingerprint,
        updates,
    }
}

#[test]
fn frame_encoding_is_stable() {
    for (frame, bytes) in golden() {
        assert_eq!(hex(&frame.encode()), bytes, "{frame:?}");
        assert_eq!(decode(&frame.encode()), Ok(frame));
    }
}

#[test]
fn hello_encoding_is_stable() {
    let nonce = "09".repeat(16);
    let fingerprint = "05000000000000000000000000000000";
    let expected = format!(
        "020102b2808008{}{nonce}{}{LIMITS}01{fingerprint}01{ID_1}010001",
        "0473686f70", "05746f6b796f"
    );
    assert_eq!(hex(&hello().encode(&config())), expected);
    assert_eq!(Hello::decode(&hello().encode(&config()), "tokyo", &config()), Ok(hello()));
}

/// A future version may have more features. Both nodes can still communicate.
#[test]
fn unknown_features_are_ignored() {
    let mut bytes = hello().encode(&config());
    assert_eq!(bytes[3..7], [0xb2, 0x80, 0x80, 0x08], "the features");
    bytes[3] |= 0x04;
    assert_eq!(Hello::decode(&bytes, "tokyo", &config()), Ok(hello()));
    bytes.splice(3..7, [0xff; 9].into_iter().chain([0x01]));
    let both = Hello { features: 0xffff_ffff_0fff_fcfb, ..hello() };
    assert_eq!(Hello::decode(&bytes, "tokyo", &config()), Ok(both.clone()), "all bits at once");
    assert_eq!(both.encode(&config())[3..5], [0xfb, 0xf9], "seven bits in each byte");
}

#[test]
fn digest_encoding_is_stable() {
    let digest =
        Digest { is_response: true, partial: false, durable: false, vector: 0x0102, fingerprint: 0x0304 };
    let expected = "011001".to_owned() + "0201000000000000" + "04030000000000000000000000000000";
    assert_eq!(hex(&digest.encode()), expected);
    assert_eq!(Digest::decode(&digest.encode(), &config()), Ok(digest));
    let flags = Digest { partial: true, durable: true, ..digest };
    assert_eq!(Digest::decode(&flags.encode(), &config()), Ok(flags));
}

#[test]
fn truncation_and_trailing_bytes_are_rejected() {
    // The others end with bytes that a later step decodes.
    let frames = golden().into_iter().filter(|(frame, _)| {
        !matches!(frame, Frame::Chunk { .. } | Frame::Part { .. } | Frame::Clock { .. })
    });
    for (frame, _) in frames {
        let bytes = frame.encode();
        for cut in 0..bytes.len() {
            assert!(decode(&bytes[..cut]).is_err(), "{frame:?} cut to {cut}");
        }
        assert_eq!(decode(&[&bytes[..], &[0]].concat()), Err(FrameError::Trailing.into()), "{frame:?}");
    }
    let (bytes, config) = (hello().encode(&config()), config());
    for cut in 0..bytes.len() {
        assert!(Hello::decode(&bytes[..cut], "tokyo", &config).is_err());
    }
    let longer = [&bytes[..], &[0]].concat();
    assert_eq!(Hello::decode(&longer, "tokyo", &config), Err(FrameError::Trailing.into()));
}

#[test]
fn corrupted_frames_are_rejected_or_canonical() {
    let frames = golden().into_iter().map(|(frame, _)| frame.encode());
    for bytes in frames {
        for at in 0..bytes.len() {
            for flip in 1..=255u8 {
                let mut changed = bytes.clone();
                changed[at] ^= flip;
                if let Ok(frame) = decode(&changed) {
                    assert_eq!(frame.encode(), changed, "one meaning, one form");
                }
            }
        }
    }
}

#[test]
fn rights_request_has_a_bounded_counter_count() {
    assert_eq!(decode(&[1, 18, 0]), Err(FrameError::Value.into()));
    let wants = |count| Frame::Want(vec![(levels(1, 1), &b""[..]); count]).encode();
    assert!(decode(&wants(MAX_RIGHTS_REQUESTS)).is_ok());
    let (found, allowed) = (MAX_RIGHTS_REQUESTS as u64 + 1, MAX_RIGHTS_REQUESTS as u64);
    let error = PeerError::LimitExceeded { limit: "wants", found, allowed };
    assert_eq!(decode(&wants(MAX_RIGHTS_REQUESTS + 1)), Err(error));
}

#[test]
fn errors_name_unknown_versions_and_kinds() {
    let version = |byte| decode(&[byte, 4, 0]).expect_err("no such version");
    assert_eq!(version(0), FrameError::Version(0).into());
    assert_eq!(version(2), FrameError::Version(2).into());
    assert_eq!(decode(&[1, 99, 0]), Err(FrameError::Kind(99).into()));
    assert_eq!(decode(&[1]), Err(FrameError::Truncated.into()));
}

#[test]
fn oversized_frame_is_rejected_before_decoding() {
    let mut config = config();
    config.max_frame = 10;
    let error = open(&[1; 11], &config).err();
    assert_eq!(error, Some(PeerError::LimitExceeded { limit: "max_frame", found: 11, allowed: 10 }));
}

/// Decodes our hello with a configuration that `change` has modified.
fn decode_hello_with(change: impl FnOnce(&mut Config)) -> Result<Hello, PeerError> {
    let mut theirs = config();
    change(&mut theirs);
    Hello::decode(&hello().encode(&config()), "tokyo", &theirs)
}

#[test]
fn hello_with_wrong_cluster_is_rejected() {
    assert_eq!(
        decode_hello_with(|c| c.cluster = "bank".into()),
        Err(PeerError::Cluster { theirs: "shop".into() })
    );
    assert_eq!(decode_hello_with(|c| c.max_update_bytes += 1), Ok(hello()), "limits may differ");
}

#[test]
fn hello_with_unauthenticated_name_is_rejected() {
    let (authenticated, announced) = ("london".to_owned(), "tokyo".to_owned());
    let result = Hello::decode(&hello().encode(&config()), "london", &config());
    assert_eq!(result, Err(PeerError::Name { authenticated, announced }));
    let unnamed = hello().encode(&Config::new("shop"));
    assert!(Hello::decode(&unnamed, "london", &config()).is_ok());
}

/// An error reports the lack of a common version.
#[test]
fn hello_version_is_checked_first() {
    let decode_hello = |bytes: &[u8]| Hello::decode(bytes, "tokyo", &config());
    assert_eq!(decode_hello(&[3, 1, 4]), Err(PeerError::Version { ours: (2, 2), theirs: (3, 4) }));
    assert_eq!(decode_hello(&[1, 1, 1]), Err(PeerError::Version { ours: (2, 2), theirs: (1, 1) }));
    assert_eq!(decode_hello(&[3, 1, 2]), Err(FrameError::Value.into()));
    for (oldest, newest) in [(1, 2), (1, 9), (2, 9)] {
        let overlapping = [&[oldest, 1, newest][..], &hello().encode(&config())[3..]].concat();
        assert_eq!(decode_hello(&overlapping), Ok(hello()), "versions {oldest} to {newest}");
    }
}
