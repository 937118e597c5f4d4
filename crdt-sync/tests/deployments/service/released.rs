//! Starts a history on stores that version 0.1.9 has written with `released/make.rs`.

use std::io::Read;
use std::path::Path;

use flate2::read::GzDecoder;
use tokio::time::Instant;

use super::history::History;
use super::settings::Program;
use crate::disk::Disk;
use crate::model::WriteIds;

/// The cluster that has written the stores. It has made one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Released {
    /// Three members, which have all stopped.
    Cluster,
    /// One member, which became ready although its two listed peers were silent.
    Alone,
}

impl History {
    /// The old pods must be ready beside a silent address. New pods then join them.
    pub(super) async fn upgrade(&mut self, released: Released) {
        let (folder, members) = match released {
            Released::Cluster => ("cluster", 3),
            Released::Alone => ("alone", 1),
        };
        let program = if self.settings.program == Program::Host { "host" } else { "node" };
        self.cluster.ledger.inherit_origin();
        self.cluster.desired.pods_created = members;
        self.silence_one_address(true);
        self.cluster.desired.replicas = self.cluster.desired.replicas.min(members);
        for number in 0..members {
            let name = format!("r{number}");
            if number >= self.cluster.desired.replicas {
                self.cluster.ledger.awaited_members.insert(name);
                continue;
            }
            let disk = read_disk(&format!("{folder}-{program}-{name}.redb.gz"));
            self.cluster.add_pod(name.clone(), Some(disk), WriteIds::from([0]));
            self.cluster.pods.get_mut(&name).unwrap().ready_at = Some(Instant::now());
        }
        self.roll_out().await;
        self.silence_one_address(false);
        self.cluster.desired.replicas = self.settings.replicas;
    }
}

fn read_disk(name: &str) -> Disk {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("deployments/service/released");
    let mut bytes = Vec::new();
    GzDecoder::new(std::fs::File::open(folder.join(name)).unwrap()).read_to_end(&mut bytes).unwrap();
    Disk::from_bytes(bytes)
}
