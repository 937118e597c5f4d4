//! Malicious clients that send arbitrary bytes. Most of their changes are almost valid, so that they reach validation.

use crdt_core::clock::Stamp;
use crdt_core::codec::cross_schema;
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId};
use crdt_sync::proto::{Config, Engine, GuestKey, PeerId};

use super::History;
use super::cluster::{CLUSTER, MESSAGE_BYTES, NAMES};
use super::edits::{Edit, long_string};
use super::input::Input;
use super::oracle::checks;

pub(super) const FAULTY_USERS: [&str; 2] = ["mallory", "eve"];
pub(super) const QUOTA: u64 = 3000;
/// Only the first user has the first two keys.
pub(super) const KEYS: [GuestKey; 3] = [GuestKey([1; 32]), GuestKey([2; 32]), GuestKey([3; 32])];

/// Returns the messages that a client sends on its link.
type Messages<'a> = &'a mut dyn FnMut(&mut Engine<Json>, PeerId) -> Vec<Vec<u8>>;

/// The data that malicious clients keep from earlier steps.
#[derive(Default)]
pub(super) struct AttackerState {
    /// An older copy of the document. Editing it reuses dots.
    old: Doc<Json>,
    last: (Vec<GuestKey>, Vec<u8>),
}

impl History {
    pub(super) fn misbehave(&mut self, host: usize, input: &mut Input<'_>) {
        let (mut keys, mut bytes) = match input.below(16) {
            0 => return self.send_frames(host, input),
            1 => (vec![KEYS[0]], input.bytes()),
            2 => self.attacker.last.clone(),
            3 => {
                let edit = Edit::read(input);
                let initial =
                    Delta::<Json>::initial(|doc| Ok::<_, Box<dyn std::error::Error>>(edit.run(doc)?));
                (Vec::new(), initial.unwrap_or_default().encode().unwrap())
            }
            4 | 5 => return self.fork(host, input),
            6 => return self.flood(host, input),
            _ => self.forge(host, input),
        };
        if input.one_in(4) {
            input.corrupt(&mut bytes);
        }
        if input.one_in(16) {
            keys = KEYS[input.below(4)..].to_vec();
        }
        let user = if keys == KEYS[2..] { input.pick(&FAULTY_USERS) } else { FAULTY_USERS[0] };
        if bytes.len() % 4 == 0 {
            let (more_keys, last) = std::mem::take(&mut self.attacker.last);
            self.offer(host, FAULTY_USERS[0], &[more_keys, keys.clone()].concat(), &[&last, &bytes]);
        }
        self.offer(host, user, &keys, &[&bytes]);
        self.attacker.last = (keys, bytes);
    }

    /// Equivocates: sends two different edits with the same dots to two hosts.
    fn fork(&mut self, host: usize, input: &mut Input<'_>) {
        let (key, doc) = (input.pick(&KEYS), self.cluster.hosts[host].engine.doc().clone());
        for host in [host, (host + 1) % self.cluster.hosts.len()] {
            let change = edited(&mut doc.clone(), &mut self.writer(key.id(), 0), &Edit::read(input));
            self.offer(host, FAULTY_USERS[0], &[key], &[&change.encode().unwrap()]);
        }
    }

    /// Submits valid changes that together exceed the quota.
    fn flood(&mut self, host: usize, input: &mut Input<'_>) {
        for at in ["/1", "/2", "/3", "/4"] {
            let (key, mut doc) = (input.pick(&KEYS[..2]), self.cluster.hosts[host].engine.doc().clone());
            let edit = Edit::Set(at, long_string(input.byte()).into());
            let change = edited(&mut doc, &mut self.writer(key.id(), 0), &edit);
            self.offer(host, FAULTY_USERS[0], &[key], &[&change.encode().unwrap()]);
        }
    }

    fn forge(&mut self, host: usize, input: &mut Input<'_>) -> (Vec<GuestKey>, Vec<u8>) {
        let source = if input.one_in(4) { input.below(self.cluster.hosts.len()) } else { host };
        let mut doc = self.cluster.hosts[source].engine.doc().clone();
        match input.below(8) {
            6 => self.attacker.old = doc.clone(),
            7 => doc = self.attacker.old.clone(),
            _ => {}
        }
        let (key, victim) = (input.pick(&KEYS), self.victim(&doc, input));
        let mut edit = Edit::read(input);
        if input.one_in(3) {
            edit = self.forge_future_writes(&mut doc, victim, input).unwrap_or(edit);
        }
        let id = if input.one_in(12) { victim } else { key.id() };
        let mut writer = self.writer(id, input.pick(&[0, 0, 0, 0, 0, 59_000, 60_000, 1 << 40]));
        let mut change = edited(&mut doc, &mut writer, &edit);
        if input.one_in(4) {
            change.merge(edited(&mut doc, &mut writer, &Edit::read(input)));
        }
        let encode = input.pick(&[Delta::encode, cross_schema::encode, Delta::encode_compact]);
        (vec![key], encode(&change).unwrap())
    }

    /// Adds writes that a victim has not made yet. Returns an edit that affects them.
    fn forge_future_writes(
        &self,
        doc: &mut Doc<Json>,
        victim: ReplicaId,
        input: &mut Input<'_>,
    ) -> Option<Edit> {
        let (write, edit) = match input.below(4) {
            0 => (Edit::Add("/sum", 1 << 30), Some(Edit::Set("/sum", 7.into()))),
            1 => (Edit::InsertText("/text", 0), Some(Edit::Remove("/text"))),
            2 => (Edit::Insert("/list", 0, 1.into()), Some(Edit::Set("/list/0", 2.into()))),
            _ => (Edit::read(input), None),
        };
        let mut victim = self.writer(victim, 0);
        (0..4).for_each(|_| drop(edited(doc, &mut victim, &write)));
        edit
    }

    fn victim(&self, doc: &Doc<Json>, input: &mut Input<'_>) -> ReplicaId {
        let members = self.cluster.hosts.iter().filter_map(|host| host.engine.status().replica);
        let mut ids: Vec<ReplicaId> = members.chain([ReplicaId::from_u128(0)]).collect();
        if input.one_in(2) {
            ids.extend(doc.context().iter().map(|(id, _)| id));
        }
        input.pick(&ids)
    }

    fn writer(&self, id: ReplicaId, lead_ms: u64) -> Replica {
        let mut writer = Replica::new(id);
        writer.observe(Stamp::from_millis(self.cluster.now.wall_ms + lead_ms));
        writer
    }

    fn offer(&mut self, host: usize, user: &str, keys: &[GuestKey], changes: &[&[u8]]) {
        let deltas: Vec<_> =
            changes.iter().map(|change| Delta::<Json>::decode(change, &Default::default())).collect();
        self.trace.push(format!("  {user} offers to {host}: {deltas:?}"));
        let now = self.cluster.now;
        self.connect_and_send(host, user, &mut |client, link| {
            client.offer_group(link, keys, changes);
            std::iter::from_fn(|| client.poll_message(link, MESSAGE_BYTES, now)).collect()
        });
    }

    /// Sends raw bytes, and replays intact or corrupted messages between members.
    fn send_frames(&mut self, host: usize, input: &mut Input<'_>) {
        let mut frames = Vec::new();
        for _ in 0..=input.below(3) {
            let recent = self.cluster.recent.get(input.below(20)).cloned();
            let mut frame = recent.unwrap_or_else(|| input.bytes());
            if input.one_in(2) {
                input.corrupt(&mut frame);
            }
            frames.push(frame);
        }
        self.connect_and_send(host, FAULTY_USERS[0], &mut |_, _| frames.clone());
    }

    /// Opens a link, and sends the result of `messages` after the hellos. The oracle checks their effect.
    fn connect_and_send(&mut self, host: usize, user: &str, messages: Messages<'_>) {
        let (link, now) = (self.cluster.new_link(), self.cluster.now);
        let mut client = Engine::<Json>::new(Config::new(CLUSTER), self.cluster.seed(), now).unwrap();
        client.use_keys(true);
        client.connected(link, NAMES[host], now);
        let engine = &mut self.cluster.hosts[host].engine;
        let before = engine.doc().clone();
        engine.connected_checked(link, user, checks(QUOTA), now);
        engine.handle_message(link, &client.poll_message(link, MESSAGE_BYTES, now).unwrap(), now).unwrap();
        client.handle_message(link, &engine.poll_message(link, MESSAGE_BYTES, now).unwrap(), now).unwrap();
        for message in messages(&mut client, link) {
            let _ = engine.handle_message(link, &message, now);
            while engine.poll_message(link, MESSAGE_BYTES, now).is_some() {}
        }
        engine.disconnected(link, now);
        self.oracle.check_attack(&self.cluster, host, &before);
    }
}

fn edited(doc: &mut Doc<Json>, writer: &mut Replica, edit: &Edit) -> Delta<Json> {
    doc.try_update(writer, |doc| edit.run(doc)).map(|((), delta)| delta).unwrap_or_default()
}
