//! Recovery from corrupt stored data.

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now, RecoverError, Stored};

#[test]
fn a_record_with_the_maximum_index_is_rejected() {
    let (mut stored, now) = (Stored::default(), Now::default());
    let recover = |stored: &Stored| Engine::<OrSet<u8>>::recover(Config::new("shop"), [1; 32], now, stored);
    let mut engine = recover(&stored).unwrap();
    engine.update(now, |set| set.insert(1)).unwrap();
    while let Some(batch) = engine.poll_persist() {
        stored.apply(&batch);
        engine.persisted(now);
    }
    stored.records[0].index = u64::MAX;
    assert!(matches!(recover(&stored), Err(RecoverError::Corrupt { .. })));
}
