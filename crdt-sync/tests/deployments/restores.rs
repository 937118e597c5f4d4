//! The operator's steps after a restore: the start of the nodes, and the retirement of the former members.

use std::fs;
use std::future::poll_fn;
use std::path::PathBuf;
use std::task::Poll;
use std::time::Duration;

use crdt_core::BoundedCounter;
use crdt_sync::sim::SimRng;
use crdt_sync::store::RedbStore;
use crdt_sync::{GoneForGood, NodeError, Reason};
use rand::SeedableRng;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::disk::{Disk, Fault, try_open};
use crate::model::App;
use crate::network::simulate;
use crate::pod::{address, builder, pass, unseeded};
use crate::site::{MINUTE, Pod, Site, for_nodes_and_hosts};

const OLD: [u8; 3] = [0, 1, 2];
const NEW: [u8; 3] = [10, 11, 12];

impl Site {
    fn backup(&self, number: u8) -> PathBuf {
        self.folder.path().join(format!("backup-{number}"))
    }

    async fn start_all(&self, numbers: &[u8]) -> Vec<Pod> {
        let mut pods = Vec::new();
        for number in numbers {
            pods.push(self.start(*number, numbers).await);
        }
        pods
    }

    /// Starts the old pods, adds 300 hits, and backs up each pod.
    async fn start_old_cluster(&self) -> Vec<Pod> {
        let pods = self.start_all(&OLD).await;
        for pod in &pods {
            pod.hits_when_ready().await;
            pod.add(100);
        }
        pass(2).await;
        for (number, pod) in (0..).zip(&pods) {
            pod.host.back_up(self.backup(number)).await.unwrap();
        }
        pods
    }

    /// Leaves only the backups of the old cluster.
    async fn lose_old_cluster(&self) {
        for (number, pod) in (0..).zip(self.start_old_cluster().await) {
            self.crash(pod).await;
            self.wipe(number);
        }
    }

    fn restore(&self, backup: u8, number: u8) {
        fs::copy(self.backup(backup), self.path(number)).unwrap();
    }

    fn wipe(&self, number: u8) {
        for suffix in ["redb", "redb.journal", "redb.starts"] {
            let _ = fs::remove_file(self.path(number).with_extension(suffix));
        }
    }

    async fn crash(&self, pod: Pod) {
        self.network.simulation.unbind(pod.host.local_addr());
        pod.host.abort();
        sleep(Duration::from_millis(5)).await;
    }
}

fn retire(pod: &Pod, numbers: &[u8]) {
    for number in numbers {
        pod.host.retire(&format!("pod-{number}"), GoneForGood).unwrap();
    }
}

/// Checks that the new pods are ready, replicate their writes, reject nobody, and wait for no former member.
async fn assert_recovered(pods: &[Pod]) {
    pass(15).await;
    for pod in pods {
        pod.hits_when_ready().await;
        pod.add(1);
    }
    pass(15).await;
    for pod in pods {
        assert_eq!(pod.hits_when_ready().await, 303);
        assert_eq!(pod.host.readiness().reasons, []);
        assert_eq!(pod.document.status().unwrap().engine.blockers, []);
        assert_eq!(pod.host.status().links.len(), 2);
    }
}

#[test]
fn a_restored_pod_survives_the_retirement_of_its_former_name_on_any_pod() {
    for (backups, operator) in [(&[0][..], 0), (&[0, 0], 2), (&[0, 1, 2], 1)] {
        for_nodes_and_hosts(async |site| {
            site.lose_old_cluster().await;
            for (backup, number) in backups.iter().zip(NEW) {
                site.restore(*backup, number);
            }
            let mut pods = site.start_all(&NEW).await;
            for pod in &pods {
                assert_eq!(pod.hits_when_ready().await, 300);
            }
            site.crash(pods.remove(2)).await;
            pods.push(site.start(NEW[2], &NEW).await);
            retire(&pods[operator], &OLD);
            assert_recovered(&pods).await;
        });
    }
}

#[test]
fn a_restored_pod_can_retire_its_former_name_before_its_peers_start() {
    for_nodes_and_hosts(async |site| {
        site.lose_old_cluster().await;
        site.restore(0, NEW[0]);
        let restored = site.start(NEW[0], &NEW).await;
        retire(&restored, &OLD);
        site.crash(restored).await;
        assert_recovered(&site.start_all(&NEW).await).await;
    });
}

#[test]
fn an_empty_pod_can_retire_the_former_members_as_soon_as_it_knows_them() {
    for_nodes_and_hosts(async |site| {
        site.lose_old_cluster().await;
        site.restore(0, NEW[0]);
        let pods = site.start_all(&NEW).await;
        while pods[1].host.retire("pod-0", GoneForGood).is_err() {
            sleep(Duration::from_millis(1)).await;
        }
        retire(&pods[1], &OLD);
        assert_recovered(&pods).await;
    });
}

/// Equal documents are not exchanged, so each keeps the former name of its store beyond the retirement.
#[test]
#[cfg(feature = "host")]
fn restored_hosts_replicate_a_document_that_they_first_open_after_the_retirement() {
    simulate(1, async |network| {
        let site = Site { network, has_hosts: true, folder: TempDir::new().unwrap() };
        site.lose_old_cluster().await;
        let mut hosts = Vec::new();
        for (backup, number) in OLD.into_iter().zip(NEW) {
            site.restore(backup, number);
            hosts.push(site.start_host(number, &NEW).await);
        }
        pass(2).await;
        for number in OLD {
            hosts[0].retire(&format!("pod-{number}"), GoneForGood).unwrap();
        }
        pass(2).await;
        hosts[0].cut(None);
        let document = hosts[0].open::<App>("app").await.unwrap();
        pass(15).await;
        hosts[0].heal();
        for value in 0..2 {
            let written = document.update(|app| app.last.set(value)).unwrap();
            document.replicated(&written.token, 2, MINUTE).await.unwrap();
            pass(2).await;
            assert_eq!(hosts[0].readiness().reasons, []);
        }
        let mut pods = Vec::new();
        for host in hosts {
            pods.push(Pod { document: host.open("app").await.unwrap(), host });
        }
        assert_recovered(&pods).await;
    });
}

#[test]
fn the_backup_of_a_retired_member_stays_rejected() {
    for_nodes_and_hosts(async |site| {
        let mut pods = site.start_old_cluster().await;
        site.stop(pods.remove(2)).await;
        pass(2).await;
        retire(&pods[0], &[2]);
        pass(2).await;
        site.restore(2, NEW[0]);
        let restored = site.start(NEW[0], &[0, 1]).await;
        pass(2).await;
        assert_eq!(restored.host.retire("pod-2", GoneForGood), Err(NodeError::Retired));
        pass(60).await;
        assert!(restored.host.readiness().reasons.contains(&Reason::Retired));
    });
}

#[test]
fn a_restored_pod_is_ready_only_with_the_later_writes_of_its_peers() {
    for is_file_copy in [false, true] {
        for_nodes_and_hosts(async |site| {
            let mut pods = site.start_old_cluster().await;
            site.stop(pods.remove(2)).await;
            if is_file_copy {
                fs::copy(site.path(2), site.backup(2)).unwrap();
            }
            pods[0].add(7);
            site.wipe(2);
            site.restore(2, 2);
            site.network.routes().far_side = [address(2)].into();
            let restored = site.start(2, &OLD).await;
            assert!(restored.obstacles().await.contains("127.0.1.0:4433"));
            site.crash(restored).await;
            let restored = site.start(2, &OLD).await;
            assert!(!restored.host.readiness().is_ready());
            site.network.routes().far_side.clear();
            assert_eq!(restored.hits_when_ready().await, 307);
        });
    }
}

/// The original of this backup has been ready, but never complete.
#[test]
fn a_rehearsal_is_ready_without_peers_and_its_backup_waits_for_them() {
    for_nodes_and_hosts(async |site| {
        site.lose_old_cluster().await;
        site.restore(0, NEW[0]);
        let rehearsal = site.start(NEW[0], &[]).await;
        assert_eq!(rehearsal.hits_when_ready().await, 300);
        pass(2).await;
        site.stop(rehearsal).await;
        RedbStore::restore(fs::File::open(site.path(NEW[0])).unwrap(), site.path(NEW[1]), |_| {}).unwrap();
        assert!(site.start(NEW[1], &[9]).await.obstacles().await.contains("127.0.1.9:4433"));
    });
}

#[test]
fn a_new_pod_names_the_former_member_that_keeps_its_donor_incomplete() {
    for_nodes_and_hosts(async |site| {
        site.lose_old_cluster().await;
        site.restore(0, 0);
        let pods = site.start_all(&[0, 1]).await;
        pods[0].hits_when_ready().await;
        let new = site.start(3, &[0, 1, 9]).await;
        let obstacles = new.obstacles().await;
        assert!(obstacles.contains("vouch for the data without pod-2, so"), "{obstacles}");
        retire(&pods[0], &[2]);
        assert_eq!(new.hits_when_ready().await, 300);
    });
}

#[test]
fn the_rights_of_a_former_name_return_although_the_restored_node_has_restarted() {
    simulate(1, async |network| {
        let folder = TempDir::new().unwrap();
        let start = async |number, file| {
            let store = RedbStore::open(folder.path().join(file)).unwrap();
            unseeded::<BoundedCounter>(number).store(store).start().await.unwrap()
        };
        let old = start(0, "old").await;
        old.update(|stock| stock.add(100)).unwrap();
        old.back_up(folder.path().join("backup")).await.unwrap();
        old.shutdown().await;
        let restored = start(1, "backup").await;
        restored.update(|stock| stock.add(5)).unwrap();
        restored.shutdown().await;
        network.simulation.unbind(address(1));

        let restored = start(1, "backup").await;
        restored.retire("pod-0", GoneForGood).unwrap();
        pass(60).await;
        assert_eq!(restored.update(|stock| stock.rights()).unwrap().value, 105);
    });
}

/// Lets each waiting task run once. `yield_now` would also run the tasks that these spawn.
async fn yield_one_turn() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The first retirement makes the store's task take a batch, which lacks the second one.
#[test]
fn a_retirement_survives_a_power_failure_at_any_later_moment() {
    simulate(1, async |network| {
        let mut disk = Disk::default();
        let start =
            async |disk: &Disk| builder::<App>(0).store(try_open(disk).unwrap()).start().await.unwrap();
        let mut node = start(&disk).await;
        for (first, yields) in (1..).step_by(2).zip([(0, 0), (1, 0), (1, 1), (1, 2), (2, 1)]) {
            for number in [first, first + 1] {
                let pod = builder::<App>(number).start().await.unwrap();
                pod.wait_ready(MINUTE).await.unwrap();
                pod.shutdown().await;
            }
            pass(2).await;
            let operator = node.clone();
            let retirements = tokio::spawn(async move {
                for (number, count) in [(first, yields.0), (first + 1, yields.1)] {
                    operator.retire(&format!("pod-{number}"), GoneForGood).unwrap();
                    for _ in 0..count {
                        yield_one_turn().await;
                    }
                }
                disk.after_power_failure(&mut SimRng::seed_from_u64(1))
            });
            disk = retirements.await.unwrap();
            network.simulation.unbind(address(0));
            node.abort();
            node = start(&disk).await;
            network.simulation.unbind(address(first + 1));
            let pod = builder::<App>(first + 1).start().await.unwrap();
            pass(2).await;
            assert!(pod.readiness().reasons.contains(&Reason::Retired), "{yields:?}");
            pod.abort();
        }
    });
}

#[test]
fn a_retirement_fails_while_the_store_does() {
    simulate(1, async |_| {
        let disk = Disk::default();
        let node = builder::<App>(0).store(try_open(&disk).unwrap()).start().await.unwrap();
        let pod = builder::<App>(1).start().await.unwrap();
        pass(2).await;
        pod.shutdown().await;
        pass(2).await;
        disk.fail(Fault::ReadOnly);
        for result in [node.retire("pod-1", GoneForGood), node.retire_unlisted(GoneForGood)] {
            assert!(result.unwrap_err().to_string().contains("not stored"));
        }
        disk.fail(Fault::Nothing);
        node.retire("pod-1", GoneForGood).unwrap();
    });
}
