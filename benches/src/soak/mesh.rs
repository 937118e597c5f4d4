//! Engines without stores in virtual time. All pairs are linked, without latency or loss.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_sync::proto::{Config, Engine, Now, PeerId};

use super::app::{App, AppEditor};
use crate::Failure;

const FRAME_BYTES: usize = 64 << 10;
/// The limit for all loops that wait for the engines.
const MAX_STEPS: usize = 1_000;

#[derive(Default)]
pub(super) struct Mesh {
    /// The running pods, oldest first. The number of a pod is also its [`PeerId`] on all others.
    pub(super) pods: BTreeMap<u64, Engine<App>>,
    pub(super) now: Now,
    /// The bytes of all frames and datagrams so far.
    pub(super) bytes: usize,
}

impl Mesh {
    /// Starts a pod, and waits until it has the data of the others.
    pub(super) fn join(&mut self, number: u64, config: Config, seed: [u8; 32]) -> Result<(), Failure> {
        let mut new = Engine::new(config, seed, self.now)?;
        for (other, pod) in &mut self.pods {
            pod.connected(PeerId(number), &new.config().name, self.now);
            new.connected(PeerId(*other), &pod.config().name, self.now);
        }
        self.pods.insert(number, new);
        self.tick(Duration::from_millis(100))?;
        self.converge()
    }

    /// Takes the steps of `Node::shutdown`, and returns the stopped engine.
    pub(super) fn shut_down(&mut self, number: u64) -> Result<Engine<App>, Failure> {
        let now = self.now;
        self.pod(number).leave(now);
        self.wait_for("the handoff", |mesh| mesh.pod(number).has_handed_off_ids())?;
        self.wait_for("the departure", |mesh| mesh.pod(number).depart())?;
        Ok(self.kill(number))
    }

    /// Ends a pod without a further frame.
    pub(super) fn kill(&mut self, number: u64) -> Engine<App> {
        let killed = self.pods.remove(&number).expect("the pod runs");
        for pod in self.pods.values_mut() {
            pod.disconnected(PeerId(number), self.now);
        }
        killed
    }

    /// Writes with a later timestamp than all earlier updates, and sends nothing yet.
    pub(super) fn update(&mut self, number: u64, edit: impl FnOnce(AppEditor<'_>)) -> Result<(), Failure> {
        self.now = self.now.after(Duration::from_millis(2));
        let now = self.now;
        self.pod(number).update(now, edit)?;
        Ok(())
    }

    pub(super) fn converge(&mut self) -> Result<(), Failure> {
        self.wait_for("convergence", |mesh| {
            let mut pairs = mesh.pods.values().zip(mesh.pods.values().skip(1));
            pairs.all(|(one, other)| one.fingerprint() == other.fingerprint() && !other.is_partial())
        })
    }

    /// Advances the clock in one step, and runs the timers that are due.
    pub(super) fn tick(&mut self, step: Duration) -> Result<(), Failure> {
        self.deliver()?;
        self.now = self.now.after(step);
        for pod in self.pods.values_mut() {
            pod.handle_timeout(self.now);
            while pod.poll_event().is_some() {}
        }
        self.deliver()
    }

    pub(super) fn numbers(&self) -> Vec<u64> {
        self.pods.keys().copied().collect()
    }

    fn pod(&mut self, number: u64) -> &mut Engine<App> {
        self.pods.get_mut(&number).expect("the pod runs")
    }

    fn wait_for(&mut self, goal: &str, is_reached: impl Fn(&mut Self) -> bool) -> Result<(), Failure> {
        self.deliver()?;
        for _ in 0..MAX_STEPS {
            if is_reached(self) {
                return Ok(());
            }
            self.tick(Duration::from_millis(50))?;
        }
        Err(format!("timed out waiting for {goal}").into())
    }

    /// Delivers frames until no pod has any.
    fn deliver(&mut self) -> Result<(), Failure> {
        let now = self.now;
        for _ in 0..MAX_STEPS {
            let before = self.bytes;
            for from in self.numbers() {
                for PeerId(to) in self.pod(from).ready(now) {
                    self.send(from, to)?;
                }
            }
            if self.bytes == before {
                return Ok(());
            }
        }
        Err("the pods never stop sending".into())
    }

    fn send(&mut self, from: u64, to: u64) -> Result<(), Failure> {
        let now = self.now;
        while let Some(frame) = self.pod(from).poll_transmit(PeerId(to), FRAME_BYTES, now) {
            self.bytes += frame.len();
            self.pod(to).handle_frame(PeerId(from), &frame, now)?;
        }
        if let Some(datagram) = self.pod(from).poll_datagram(PeerId(to), now) {
            self.bytes += datagram.len();
            self.pod(to).handle_datagram(PeerId(from), &datagram, now)?;
        }
        self.pod(to).poll_refused().map_or(Ok(()), |(_, error)| Err(error.into()))
    }
}
