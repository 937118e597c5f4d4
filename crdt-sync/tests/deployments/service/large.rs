//! The time until readiness in a cluster that is too large for random histories.

use std::time::Duration;

use super::run;
use super::settings::{Discovery, FirstStart, Program, Settings, Waits, Workload};
use crate::model::{Edit, journal};

fn forty_pods(program: Program) -> Settings {
    Settings {
        program,
        replicas: 40,
        workload: Workload::Deployment { surge: 1 },
        discovery: Discovery::Dns { cache: Duration::ZERO },
        few_links: true,
        has_stores: false,
        reuses_addresses: false,
        latency: Duration::from_millis(5),
        keys: 4,
        waits: Waits::Short,
        must_join: false,
        first_start: FirstStart::Together,
    }
}

#[test]
fn forty_pods_with_few_links_found_a_cluster_and_join_it_without_delay() {
    for program in [
        Program::Node { evicts: false },
        #[cfg(feature = "host")]
        Program::Host,
    ] {
        run(1, forty_pods(program), async |history| {
            history.cluster.is_calm = true;
            history.cluster.desired.replicas = history.settings.replicas;
            history.roll_out().await;
            let writer = history.available_pods().remove(0);
            history.cluster.write(&writer, Edit::Hit(0)).await;
            history.cluster.until_all("the write replicates", |node| journal(node).contains(&0)).await;
            history.cluster.ledger.origin = Some(0);
            history.cluster.desired.replicas += 2;
            history.roll_out().await;
        });
    }
}
