//! The addresses that a node announces.

use crdt_sync::Config;

use crate::model::App;
use crate::network::simulate;
use crate::pod::{address, builder, pass};

#[test]
fn nodes_that_advertise_an_unspecified_address_stay_linked_without_their_seed() {
    for unspecified in ["0.0.0.0:4433", "[::]:4433"] {
        simulate(1, async |_| {
            let mut config = Config::new("shop");
            config.advertise = vec![unspecified.to_owned()];
            let start = async |number| builder::<App>(number).config(config.clone()).start().await.unwrap();
            let (seed, writer, reader) = (start(0).await, start(1).await, start(2).await);
            pass(10).await;
            assert!(seed.shutdown().await);
            writer.update(|app| app.hits.add(3)).unwrap();
            pass(1).await;
            assert_eq!(reader.read(|app| app.hits.value()), Ok(3));
            let member = reader.members().unwrap().into_iter().find(|member| member.name == "pod-1");
            assert_eq!(member.unwrap().addresses, [address(1).to_string()]);
        });
    }
}
