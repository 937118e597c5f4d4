//! The guide's upgrade beside idle devices and old ones. The oracle knows only plain values, and the events that a device has.

use std::collections::BTreeMap;

use crdt_core::clock::Clock;
use crdt_core::codec::{InitialError, Limits};
use crdt_core::{Delta, Doc, OrMap, OrSet, Replica, ReplicaId};
use crdt_sync::sim::SimRng;
use crdt_sync::sim::rand::{RngExt, SeedableRng};

use super::{
    Board, BoardV2, Result, TaskEditor, TaskV2Editor, copy_details, create, ensure_text, tasks_with_text,
};

struct At(u64);

impl Clock for At {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

pub(super) fn writer(time: u64) -> Replica {
    Replica::with_clock(ReplicaId::from_u128(time.into()), At(time))
}

#[derive(Clone)]
enum Event {
    Cents(u64),
    Seconds(i128),
    OldDetails(String),
    /// A user has begun to edit these details.
    Began(String),
    Typed(char),
    Erased(char),
}

#[derive(Default)]
struct Device {
    board: Doc<BoardV2>,
    is_upgraded: bool,
    /// By task and time.
    events: BTreeMap<(u32, u64), Event>,
}

impl Device {
    /// Edits tasks with the struct of the first release.
    fn edit_old(
        &mut self,
        time: u64,
        ids: impl IntoIterator<Item = u32>,
        edit: impl Fn(TaskEditor<'_>),
    ) -> Result {
        let mut old = Doc::<Board>::decode(&self.board.encode()?, &Limits::TRUSTED)?;
        let _ = old
            .update(&mut writer(time), |board| ids.into_iter().for_each(|id| edit(board.tasks.entry(&id))));
        self.board = Doc::decode(&old.encode()?, &Limits::TRUSTED)?;
        Ok(())
    }

    fn edit(&mut self, time: u64, id: u32, edit: impl Fn(TaskV2Editor<'_>)) {
        let _ = self.board.update(&mut writer(time), |board| edit(board.tasks.entry(&id)));
    }

    fn migrate(&mut self, id: u32) -> Result {
        self.board.merge(Delta::migration(&self.board, &format!("details/{id}"), |new| {
            copy_details(id, &self.board, &new);
            Ok::<_, InitialError>(())
        })?);
        Ok(())
    }

    fn start_new_release(&mut self) -> Result {
        self.is_upgraded = true;
        tasks_with_text(&self.board).into_iter().try_for_each(|id| self.migrate(id))
    }

    fn pull(&mut self, other: &Self) -> Result {
        self.board.merge_from(&other.board);
        self.events.extend(other.events.clone());
        if self.is_upgraded { self.start_new_release() } else { Ok(()) }
    }

    /// Makes one of four edits. Each time has its own letter, and old details of its own length.
    fn write(&mut self, time: u64, id: u32, choice: u8) -> Result {
        let letter = char::from_u32(0x100 + time as u32).ok_or("no letter")?;
        let details = letter.to_string().repeat((time * 37 % 101) as usize);
        let event = match (self.is_upgraded, choice) {
            (false, 0) => {
                self.edit_old(time, [id], |task| task.euros.set(time)).map(|()| Event::Cents(100 * time))?
            }
            (false, 1) => {
                self.edit_old(time, [id], |task| task.minutes.add(2)).map(|()| Event::Seconds(120))?
            }
            (false, _) => {
                self.edit_old(time, [id], |task| task.details.set(details.clone()))?;
                Event::OldDetails(details)
            }
            (true, 0) => {
                self.edit(time, id, |task| task.cents.set(time));
                Event::Cents(time)
            }
            (true, 1) => {
                self.edit(time, id, |task| task.seconds.sub(7));
                Event::Seconds(-7)
            }
            (true, _) => {
                self.events.insert((id, time - 1), Event::Began(self.base(id)));
                self.migrate(id)?;
                self.edit(time - 1, id, |task| ensure_text(&task));
                let shown = self.board.tasks[&id].details();
                if let (2, Some(first)) = (choice, shown.chars().next()) {
                    let len = shown.chars().take_while(|other| *other == first).count();
                    self.edit(time, id, |task| task.details.remove(..len));
                    Event::Erased(first)
                } else {
                    self.edit(time, id, |task| task.details.push_str(&letter.to_string()));
                    Event::Typed(letter)
                }
            }
        };
        self.events.insert((id, time), event);
        Ok(())
    }

    fn events(&self, id: u32) -> impl DoubleEndedIterator<Item = &Event> {
        self.events.range((id, 0)..(id + 1, 0)).map(|(_, event)| event)
    }

    /// Returns the longest details that a user has begun to edit, or else the latest ones.
    fn base(&self, id: u32) -> String {
        let begun =
            self.events(id).filter_map(|event| if let Event::Began(it) = event { Some(it) } else { None });
        let mut old = self
            .events(id)
            .filter_map(|event| if let Event::OldDetails(it) = event { Some(it) } else { None });
        begun.max_by_key(|details| details.len()).or(old.next_back()).cloned().unwrap_or_default()
    }

    /// Returns the right cents, seconds and sorted letters.
    fn expected(&self, id: u32) -> (Option<u64>, i128, Vec<char>) {
        let mut cents = None;
        let mut seconds = 0;
        let mut letters: Vec<char> = self.base(id).chars().collect();
        for event in self.events(id) {
            match event {
                Event::Cents(latest) => cents = Some(*latest),
                Event::Seconds(more) => seconds += more,
                Event::Typed(letter) => letters.push(*letter),
                Event::Erased(letter) => letters.retain(|other| other != letter),
                Event::OldDetails(_) | Event::Began(_) => {}
            }
        }
        letters.sort_unstable();
        (cents, seconds, letters)
    }
}

fn devices<const N: usize>(tasks: u32) -> Result<[Device; N]> {
    let mut devices = [(); N].map(|()| Device::default());
    for device in &mut devices {
        device.edit_old(1, 0..tasks, |task| create(&task, "Ann", "Roof"))?;
    }
    Ok(devices)
}

#[test]
fn each_upgraded_device_shows_the_values_of_the_oracle() -> Result {
    for seed in 0..50 {
        let mut random = SimRng::seed_from_u64(seed);
        // Device 0 never edits, and device 1 never upgrades.
        let mut devices = devices::<4>(2)?;
        for time in (4..160).step_by(2) {
            let at = random.random_range(0..4);
            let [device, other] = devices.get_disjoint_mut([at, (at + random.random_range(1..4)) % 4])?;
            match random.random_range(0..8) {
                choice @ 0..4 if at != 0 => device.write(time, random.random_range(0..2), choice)?,
                4 if at != 1 => device.start_new_release()?,
                _ => device.pull(other)?,
            }
            if !device.is_upgraded {
                continue;
            }
            for id in 0..2 {
                let task = &device.board.tasks[&id];
                let mut letters: Vec<char> = task.details().chars().collect();
                letters.sort_unstable();
                assert_eq!(
                    (task.cents(), task.seconds(), letters),
                    device.expected(id),
                    "seed {seed}, time {time}"
                );
            }
        }
    }
    Ok(())
}

#[test]
fn an_idle_device_takes_back_no_correction() -> Result {
    let [mut laptop, mut tablet] = devices(100)?;
    for (time, euros, details) in [(2, 800, "Not paid yet, ask again."), (3, 80, "Paid.")] {
        tablet.pull(&laptop)?;
        laptop.edit_old(time, 0..100, |task| {
            task.euros.set(euros);
            task.minutes.add(1);
            task.details.set(details.into());
        })?;
    }
    laptop.start_new_release()?;
    (0..50).try_for_each(|id| laptop.migrate(id))?;
    tablet.start_new_release()?;
    laptop.pull(&tablet)?;
    for task in (0..100).map(|id| &laptop.board.tasks[&id]) {
        assert_eq!((task.cents(), task.seconds(), task.details().as_str()), (Some(8000), 120, "Paid."));
    }
    Ok(())
}

#[test]
fn only_edited_tasks_cost_a_name_and_a_call_at_the_start() -> Result {
    let [mut laptop] = devices(5000)?;
    let before = laptop.board.digest().encode();
    laptop.start_new_release()?;
    assert_eq!(laptop.board.digest().encode(), before);
    laptop.write(4, 7, 3)?;
    laptop.start_new_release()?;
    assert_eq!(tasks_with_text(&laptop.board), [7]);
    assert!(laptop.board.digest().encode().len() < before.len() + 64);
    Ok(())
}

#[test]
fn a_removal_counts_after_two_devices_have_copied_a_sorted_set() -> Result {
    for member in 1..=100 {
        let mut docs = [(1, member), (2, 0)].map(|(time, member)| {
            let mut sets = Doc::<OrMap<char, OrSet<u8>>>::new();
            let _ = sets.update(&mut writer(time), |sets| sets.entry(&'a').insert(member));
            sets
        });
        let [laptop, phone] = &mut docs;
        Doc::sync(laptop, phone);
        for sets in [&mut *laptop, phone] {
            sets.merge(Delta::migration(sets, "b", |new| {
                new.entry(&'b').extend(sets[&'a'].sorted().into_iter().copied());
                Ok::<_, InitialError>(())
            })?);
        }
        let _ = laptop.update(&mut writer(3), |sets| sets.entry(&'b').remove(&0));
        Doc::sync(laptop, phone);
        assert_eq!(phone[&'b'].sorted(), [&member]);
    }
    Ok(())
}
