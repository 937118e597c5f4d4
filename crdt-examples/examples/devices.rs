//! Indexes and snapshots: a registry of devices on two nodes, with pages, a search, an alarm and a report.
//!
//! `cargo run --example devices`. `docs/rust/indexes.md` explains the calls.

use std::error::Error;
use std::time::Duration;

use crdt_core::{Crdt, LwwRegister, OrMap};
use crdt_sync::{Identity, Node};

const DEVICES: u32 = 3_000;
const SITES: [&str; 3] = ["lima", "oslo", "tokyo"];
const LOW_BATTERY: u8 = 10;

/// The devices by their serial numbers.
type Registry = OrMap<u32, Device>;

#[derive(Crdt)]
struct Device {
    #[crdt(tag = 1, required)]
    mac: LwwRegister<u64>,
    #[crdt(tag = 2)]
    site: LwwRegister<String>,
    /// The charge in per cent.
    #[crdt(tag = 3)]
    battery: LwwRegister<u8>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Identity::new_secret();
    let builder = |name| -> Result<_, Box<dyn Error>> {
        let identity = Identity::from_secret("devices", name, &secret)?;
        Ok(Node::<Registry>::builder().listen("127.0.0.1:0".parse()?).identity(identity))
    };
    let gateway = builder("gateway")?.start().await?;
    let office = builder("office")?.peers([gateway.local_addr()]).start().await?;

    // Only the office searches, so only the office has indexes.
    let by_site = office.index(|devices| devices, |_, device| device.site.get().cloned())?;
    let by_mac = office.index(|devices| devices, |_, device| device.mac.get().copied())?;
    let by_battery = office.index(|devices| devices, |_, device| device.battery.get().copied())?;
    let mut low = by_battery.range(..LOW_BATTERY).watch(20, |serial, _| *serial)?;
    assert_eq!(low.next().await, Some(Vec::new()));

    gateway.update_each(0..DEVICES, |devices, serial| {
        let device = devices.entry(serial);
        device.mac.set(0x0200_0000_0000 + u64::from(*serial));
        device.site.set(SITES[*serial as usize % SITES.len()].to_owned());
        device.battery.set(100);
    })?;
    office.wait_for(&gateway.token()?, Duration::from_secs(30)).await?;

    let in_oslo = by_site.range("oslo".to_owned()..="oslo".to_owned());
    let first = in_oslo.page(3, |serial, _| *serial)?;
    let second = in_oslo.clone().after(first.next).page(3, |serial, _| *serial)?;
    assert_eq!((in_oslo.count()?, first.items, second.items), (1_000, vec![1, 4, 7], vec![10, 13, 16]));
    assert_eq!(by_mac.find(&0x0200_0000_002a, |serial, _| *serial)?, [42]);

    // The report reads a snapshot on its own thread, and sees none of the later writes.
    let devices = office.snapshot()?;
    let report = tokio::task::spawn_blocking(move || {
        devices.values().filter(|device| device.battery.get() == Some(&100)).count()
    });
    gateway.update(|devices| devices.entry(&7).battery.set(60))?; // does not wake the watch
    gateway.update(|devices| devices.entry(&42).battery.set(4))?;
    assert_eq!(low.next().await, Some(vec![42]));
    assert_eq!(report.await?, DEVICES as usize);
    println!("device 42 needs a new battery");
    Ok(())
}
