//! Simulated hosts run the same background tasks as real ones.

use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::sim::{HostEvent, Hosts, HostsConfig};

#[test]
fn shutdown_counts_the_copy_on_an_unreachable_member_but_not_on_a_retired_one() {
    for (is_retired, expected) in [(false, 0), (true, 1)] {
        let mut hosts = Hosts::<OrSet<u8>>::cluster(&HostsConfig::new(2), 7).unwrap();
        hosts.link(0, 1);
        hosts.write(0, "cart", |cart| cart.insert(1)).unwrap();
        hosts.close(0, "cart");
        hosts.run_for(Duration::from_secs(20));
        hosts.cut(0, 1);
        if is_retired {
            hosts.retire(1);
        }
        hosts.stop(0);
        let event = hosts.next_event(Duration::from_secs(30));
        assert!(
            matches!(event, Some(HostEvent::Stopped { only_here, .. }) if only_here == expected),
            "{event:?}"
        );
    }
}

#[test]
fn other_threads_can_run_and_read_the_hosts() {
    let mut hosts = Hosts::<crdt_core::Json>::new(1, &[], 0).unwrap();
    std::thread::scope(|scope| _ = scope.spawn(|| hosts.open(0, "a").unwrap()));
    std::thread::scope(|scope| _ = scope.spawn(|| assert_eq!(hosts.names(0), ["a"])));
}
