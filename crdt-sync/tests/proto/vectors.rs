//! Version vectors that are too long for a hello.

use std::time::Duration;

use crdt_sync::proto::Stored;

use crate::proto::lab::{BUDGET, SetLab, config};

/// The whole vector takes 11 kB.
const INCARNATIONS: u64 = 600;

/// Returns two nodes without a link. Both have stored one write from each of many incarnations.
fn old_cluster() -> SetLab {
    let mut lab = SetLab::new(&[], &config());
    lab.recover("a", &config(), &Stored::default());
    for start in 0..INCARNATIONS {
        lab.start("pod", &config());
        lab.insert("pod", start);
        lab.link("a", "pod");
        lab.until("pod", "a", |lab| lab.contains("a", start));
    }
    lab.stop("pod");
    let (mut disk, now) = (Stored::default(), lab.now);
    while let Some(batch) = lab.engine("a").poll_persist() {
        disk.apply(&batch);
        lab.engine("a").persisted(now);
    }
    lab.recover("b", &config(), &disk);
    lab
}

#[test]
fn a_new_link_costs_only_the_differences_of_long_vectors() {
    let mut lab = old_cluster();
    let stored = lab.engine("a").token();
    lab.insert("a", INCARNATIONS);
    lab.insert("b", INCARNATIONS + 1);
    let unstored = lab.engine("b").token();
    lab.connect("a", "b");
    let bytes: usize = (0..20).map(|_| lab.send("a", "b", BUDGET) + lab.send("b", "a", BUDGET)).sum();
    assert!(bytes < 3_000, "{bytes} bytes");
    for name in ["a", "b"] {
        assert_eq!(lab.elements(name), Vec::from_iter(0..INCARNATIONS + 2));
        assert_eq!(lab.engine(name).status().counters.duplicates, 0);
    }
    assert_eq!([stored, unstored].map(|token| lab.engine("a").replicas_covering(&token)), [1, 0]);

    // The exchange repairs the loss of both requests.
    lab.disconnect("a", "b");
    lab.remove("a", 0);
    lab.link("a", "b");
    assert_eq!(lab.engine("b").status().peers[0].missing_updates, None, "the vector is not known yet");
    lab.lose("a", "b");
    lab.lose("b", "a");
    lab.run_for(Duration::from_secs(30));
    assert_eq!(lab.elements("b"), Vec::from_iter(1..INCARNATIONS + 2));
}
