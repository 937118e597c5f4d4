//! The check that updates are atomic for each read, and the slow links that exercise it.
//!
//! On slow links, each run also writes several chunks of padding, removes the *tokens* of earlier runs, and adds a
//! token of its own. Its last field lists the tokens that it removed. So the value alone shows whether an entry or a
//! removal is missing.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::Json;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Value};
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{HostsConfig, LinkSpeed, SimRng};

use super::oracle::{Runs, Verdict, read, require, runs_in};
use super::plan::{Name, Plan, Step};
use super::world::World;

/// Bits per second. A document of ten runs takes about half a second on the slow link.
pub(super) const SLOW: u64 = 100_000;
pub(super) const FAST: u64 = 100_000_000;
/// The pause between two reads of all loaded documents.
pub(super) const READ_EVERY: Duration = Duration::from_millis(20);
const CHUNK_BYTES: usize = 100;
const PADDING_FIELDS: [&str; 3] = ["first", "second", "third"];

impl Plan {
    /// Makes the links slow between the `Judge` steps, and breaks them during some pauses and rejoins.
    pub(super) fn on_slow_links(self) -> Self {
        let mut rng = SimRng::seed_from_u64(!self.seed);
        let mut steps = Vec::new();
        for step in self.steps {
            if steps.last().is_none_or(|last| *last == Step::Judge) {
                steps.push(Step::SlowLinks);
            }
            if matches!(step, Step::Wait(300..)) && rng.random_bool(0.5) {
                steps.push(Step::Wait(rng.random_range(200..900)));
                steps.push(Step::BreakLinks(rng.random_range(0..self.hosts)));
            }
            steps.push(step);
            if matches!(step, Step::Heal | Step::Wipe(_) | Step::Restore(..)) && rng.random_bool(0.6) {
                steps.push(Step::BreakTransfer);
            }
        }
        Self { steps, ..self }
    }
}

/// Lets most absences end with a state transfer of many chunks.
pub(super) fn use_small_chunks(config: &mut HostsConfig) {
    config.batch_bytes = CHUNK_BYTES;
    config.store_log_bytes = CHUNK_BYTES;
}

/// Returns the runs that have a field of this kind.
pub(super) fn runs_with(json: &Json, kind: &str) -> Runs {
    json.keys().filter_map(|key| key.strip_prefix(kind)?.parse().ok()).collect()
}

pub(super) fn fill(json: JsonEditor<'_>, run: usize, tokens: &Runs) -> Result<(), Error> {
    for kind in PADDING_FIELDS {
        json.entry(&format!("{kind}{run}"))?.set("x".repeat(CHUNK_BYTES))?;
    }
    for token in tokens {
        json.remove_at(&format!("/token{token}"))?;
    }
    json.entry(&format!("token{run}"))?.set(true)?;
    let taken: Vec<String> = tokens.iter().map(usize::to_string).collect();
    json.entry(&format!("took{run}"))?.set(taken.join(" "))
}

fn check_value(json: &Json, host: usize, name: Name) -> Verdict {
    let runs = runs_in(json);
    for kind in PADDING_FIELDS.into_iter().chain(["took"]) {
        let torn = &runs ^ &runs_with(json, kind);
        require!(torn.is_empty(), "a read lacks entries of an update", "{torn:?} of {name} on host {host}");
    }
    let mut taken = BTreeSet::new();
    for run in &runs {
        if let Some(Value::String(list)) = json.value_at(&format!("/took{run}")) {
            taken.extend(list.split_whitespace().map(|token| token.parse::<usize>().expect("a run")));
        }
    }
    let wrong = &(&runs - &taken) ^ &runs_with(json, "token");
    require!(wrong.is_empty(), "a read has wrong removals", "the tokens {wrong:?} of {name} on host {host}");
    Ok(())
}

impl World {
    pub(super) fn set_speed(&mut self, bits_per_second: u64) {
        for b in 0..self.host_count {
            for a in 0..b {
                self.hosts.set_speed(a, b, LinkSpeed::new(bits_per_second, Duration::from_millis(40)));
            }
        }
    }

    pub(super) fn break_transfer(&mut self) -> Verdict {
        for _ in 0..100 {
            self.wait(20)?;
            let is_receiving =
                |host: &usize| self.names.iter().any(|name| self.hosts.has_pending_chunks(*host, name));
            if let Some(host) = (0..self.host_count).find(is_receiving) {
                self.oracle.count("cut transfers");
                self.break_links(host);
                break;
            }
        }
        Ok(())
    }

    pub(super) fn break_links(&mut self, host: usize) {
        for other in 0..self.host_count {
            self.hosts.cut(host, other);
        }
    }

    /// Checks the documents in memory. Without the padding, an update fits into one chunk, and cannot be torn.
    pub(super) fn check_loaded(&mut self) -> Verdict {
        if !self.has_small_chunks {
            return Ok(());
        }
        for host in 0..self.host_count {
            for name in &self.names {
                let Some(doc) = self.hosts.doc(host, name) else { continue };
                // Each host builds its own view of the same entries.
                if self.whole_states.insert((host, doc.fingerprint())) {
                    check_value(doc, host, name)?;
                }
            }
        }
        Ok(())
    }

    /// Checks the documents with which a host starts.
    pub(super) fn check_stored(&self, host: usize) -> Verdict {
        if self.has_small_chunks {
            for name in &self.names {
                read(&self.hosts, host, name, |json| check_value(json, host, name)).transpose()?;
            }
        }
        Ok(())
    }
}
