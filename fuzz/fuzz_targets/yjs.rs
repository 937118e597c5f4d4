//! Fuzzes the Yjs decoder of `crdt-host` with updates separated by the bytes 255, 255. The decoder must not panic, and
//! must accept all output of the encoder.
#![no_main]

#[path = "../../crdt-host/src/http/yjs/update/mod.rs"]
#[expect(dead_code, reason = "only the host reads the cause of an error, and checks quotas")]
mod update;

use update::causal::Frontier;
use update::encode::Removed;
use update::ranges::{Ranges, Vector};

fn read(bytes: &[u8]) -> Ranges {
    Ranges::read(bytes, usize::MAX).expect("written updates are valid")
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut union = Ranges::default();
    let mut frontier = Frontier::default();
    let mut rest = bytes;
    while !rest.is_empty() {
        let end = rest.windows(2).position(|pair| pair == [255, 255]).unwrap_or(rest.len());
        if let Ok(update) = Ranges::read(&rest[..end], usize::MAX) {
            let mut client = union.clone();
            let news = union.news(&update);
            if let Some(ready) = frontier.add(&mut union, news) {
                assert_eq!(union.news(&read(&ready.encode(Removed::Kept))).len(), 0, "ready runs are known");
            }
            assert_eq!(union.news(&update).len(), 0, "a repeat has no news");
            client.add(client.news(&read(&union.difference(&client.vector(), Removed::Dropped))));
            assert_eq!(
                (client.news(&union).len(), union.news(&client).len()),
                (0, 0),
                "a difference is complete"
            );
        }
        rest = rest.get(end + 2..).unwrap_or_default();
    }
    let half: Vector = union.vector().into_iter().map(|(client, end)| (client, end / 2)).collect();
    for removed in [Removed::Dropped, Removed::Kept] {
        let whole = union.encode(removed);
        assert!(whole.len() <= 64 * bytes.len() + 2, "the output follows the input");
        assert_eq!(read(&whole).encode(removed), whole, "a second round changes nothing");
        read(&union.difference(&half, removed));
    }
});
