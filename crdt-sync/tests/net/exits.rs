//! Programs that end without a shutdown.

use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use tokio::runtime::Builder;

use crate::net::support::{LIMIT, Set, add, builder};

#[test]
fn the_store_has_all_writes_after_the_runtime_has_ended() {
    let (ca, folder) = (Ca::generate("test").unwrap(), tempfile::tempdir().unwrap());
    for run in 0..9 {
        let (has_workers, outlives_runtime, has_committed) = (run & 1 != 0, run & 2 != 0, run & 4 != 0);
        let mut runtime =
            if has_workers { Builder::new_multi_thread() } else { Builder::new_current_thread() };
        let runtime = runtime.enable_all().build().unwrap();
        let _handle = runtime.block_on(async {
            let store = RedbStore::open(folder.path().join("a")).unwrap();
            let root = builder(&ca, "a").store(store).start().await.unwrap();
            let named = root.host().open::<Set>("named").await.unwrap();
            for node in [&root, &named] {
                assert_eq!(node.read(|set| set.len()), Ok(2 * run), "{:?}", node.document());
                let token = add(node, &format!("first {run}"));
                if has_committed {
                    node.durable(&token, LIMIT).await.unwrap();
                }
                add(node, &format!("second {run}"));
            }
            outlives_runtime.then_some(root)
        });
        drop(runtime);
    }
}
