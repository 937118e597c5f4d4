//! The files that release 0.1.4 wrote keep their values and their effects. `make.rs` in the same folder describes the files.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod undo;
mod v0_1_6;
mod v0_1_9;
mod v0_2_0;

use crdt_core::codec::{DecodeError, InitialError, Limits};
use crdt_core::{Crdt, Delta, Doc, LwwRegister, PnCounter, Text};

const BEFORE: &[u8] = include_bytes!("0.1.4/before.crdt");
const MIGRATED: &[u8] = include_bytes!("0.1.4/migrated.crdt");

#[derive(Crdt)]
struct Page {
    old_body: LwwRegister<String>,
    body: Text,
    views: PnCounter,
}

fn load(file: &[u8]) -> Result<Doc<Page>, DecodeError> {
    Doc::decode(file, &Limits::default())
}

fn migrate(page: &mut Doc<Page>, body: &str) {
    let run = Delta::migration(page, "body", |new| {
        new.body.push_str(body);
        new.views.add(100);
        Ok::<_, InitialError>(())
    });
    page.merge(run.unwrap());
}

#[test]
fn a_file_of_0_1_4_loads_and_its_checksum_finds_a_changed_letter() {
    assert_eq!(load(BEFORE).unwrap().old_body.get().unwrap(), "Hello wörld 🌱");
    let mut damaged = BEFORE.to_vec();
    damaged[BEFORE.windows(5).position(|word| word == b"Hello").unwrap()] = b'J';
    assert_eq!(load(&damaged).err(), Some(DecodeError::Checksum));
}

#[test]
fn a_migration_of_0_1_4_does_not_run_again_and_equals_a_new_run() {
    let mut laptop = load(MIGRATED).unwrap();
    let mut phone = load(BEFORE).unwrap();
    migrate(&mut laptop, "A second run would write this text.");
    migrate(&mut phone, "Hello wörld 🌱");
    assert_eq!(phone.views.value(), 100);
    Doc::sync(&mut laptop, &mut phone);
    for page in [laptop, phone] {
        assert_eq!((page.body.to_string().as_str(), page.views.value()), ("Bye wörld 🌱", 101));
    }
}
