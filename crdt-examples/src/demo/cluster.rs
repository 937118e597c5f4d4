//! The three processes together, and the state that each of them must show.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crdt_core::clock::CausalContext;
use crdt_examples::shop::{Change, View};
use crdt_sync::Identity;

use super::error::Failure;
use super::messages::{Answer, Order, Pulse, RegionId, Sent, Start};
use super::oracle::{Oracle, mismatch};
use super::process::Process;
use super::report::Progress;

/// The time limit for links and for convergence. On an idle machine both take milliseconds.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between two polls of the regions. A measured time can be too long by this much.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The number of updates in one write command.
const CHUNK: usize = 100;

/// The state of each region.
pub(crate) type Views = BTreeMap<RegionId, View>;

/// Three regions, and a record of the commands sent to them.
pub(crate) struct Cluster {
    secret: String,
    members: BTreeMap<RegionId, Member>,
    /// The regions that are partitioned from all others.
    partitioned: BTreeSet<RegionId>,
    /// The number of writes requested so far.
    writes: u64,
    progress: Progress,
}

struct Member {
    process: Process,
    address: SocketAddr,
    /// The state that follows from the region's own writes and the writes that reached it.
    expected: Oracle,
    /// The ids of these updates. They show whether the region has applied them.
    known: CausalContext,
}

/// The start of a measurement.
pub(crate) struct Mark {
    started_at: Instant,
    sent: BTreeMap<RegionId, Sent>,
}

/// The cost of a convergence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Convergence {
    pub(crate) duration: Duration,
    /// The traffic of all regions together.
    pub(crate) sent: Sent,
}

impl Cluster {
    /// Starts the regions partitioned from each other. Each region has the earlier ones as peers.
    pub(crate) fn start(progress: Progress) -> Result<Self, Failure> {
        let secret = Identity::new_secret();
        let mut members = BTreeMap::new();
        for place in RegionId::ALL {
            let known: Vec<SocketAddr> = members.values().map(|member: &Member| member.address).collect();
            let any = SocketAddr::from(([127, 0, 0, 1], 0));
            let (process, address) = start_region(&secret, place, any, known, true)?;
            let expected = Oracle::default();
            let known = CausalContext::default();
            members.insert(place, Member { process, address, expected, known });
        }
        Ok(Self { secret, members, partitioned: RegionId::ALL.into(), writes: 0, progress })
    }

    /// Returns the region, process id and address of each process.
    pub(crate) fn processes(&self) -> impl Iterator<Item = (RegionId, u32, SocketAddr)> + '_ {
        self.members.iter().map(|(place, member)| (*place, member.process.id(), member.address))
    }

    /// Lets several regions write at the same time. Each change is one update.
    pub(crate) fn write(&mut self, work: &[(RegionId, Vec<Change>)]) -> Result<(), Failure> {
        let longest = work.iter().map(|(_, changes)| changes.len()).max().unwrap_or(0);
        let total = work.iter().map(|(_, changes)| changes.len()).sum::<usize>();
        let mut done = 0;
        for at in (0..longest).step_by(CHUNK) {
            let rest = work.iter().filter(|(_, changes)| at < changes.len());
            let chunks: Vec<(RegionId, &[Change])> =
                rest.map(|(place, rest)| (*place, &rest[at..rest.len().min(at + CHUNK)])).collect();
            for (place, changes) in &chunks {
                self.send_write(*place, changes, 0)?;
            }
            for (place, changes) in &chunks {
                self.await_write(*place)?;
                done += changes.len();
            }
            self.progress.show(&format!("{done} of {total} updates written"));
        }
        Ok(())
    }

    /// Lets one region write, and waits until both others have the updates. From then on the others know
    /// them.
    pub(crate) fn write_replicated(&mut self, place: RegionId, changes: &[Change]) -> Result<(), Failure> {
        self.send_write(place, changes, 2)?;
        self.await_write(place)?;
        self.merge_expected(&RegionId::ALL);
        Ok(())
    }

    /// Lets one region write, and returns as soon as the reader has this one update. From then on the reader must show all
    /// that the writer had seen.
    pub(crate) fn write_for(
        &mut self,
        writer: RegionId,
        change: Change,
        reader: RegionId,
    ) -> Result<(), Failure> {
        let before = self.members[&writer].known.clone();
        self.write(&[(writer, vec![change])])?;
        let update = self.merge_expected(&[writer, reader]).difference(&before);
        self.wait_for(&[reader], |pulses| {
            let has_update = pulses[&reader].applied.updates().is_superset(&update);
            if has_update { None } else { Some(format!("{reader} lacks the update of {writer}")) }
        })
    }

    /// Cuts the link between two regions, and waits until both are linked only to the third one.
    pub(crate) fn cut_link(&mut self, one: RegionId, other: RegionId) -> Result<(), Failure> {
        self.request(&[one], &Order::CutLink(other.name().to_owned()))?;
        let third = one.others().filter(|place| *place != other);
        let wanted: BTreeSet<String> = third.map(|place| place.name().to_owned()).collect();
        self.wait_for(&[one, other], |pulses| {
            let wrong = pulses.iter().find(|(_, pulse)| pulse.linked != wanted);
            wrong.map(|(place, pulse)| format!("{place} is connected to {:?}", pulse.linked))
        })
    }

    /// Partitions these regions from all others, and waits until their links are closed.
    pub(crate) fn partition(&mut self, places: &[RegionId]) -> Result<(), Failure> {
        self.request(places, &Order::Cut)?;
        self.partitioned.extend(places);
        let groups = self.groups();
        let mut wanted = BTreeMap::<RegionId, BTreeSet<String>>::new();
        for place in RegionId::ALL {
            let linked = place
                .others()
                .filter(|other| groups.iter().any(|group| group.contains(&place) && group.contains(other)));
            wanted.insert(place, linked.map(|other| other.name().to_owned()).collect());
        }
        self.wait_for(&RegionId::ALL, |pulses| {
            let wrong = pulses.iter().find(|(place, pulse)| pulse.linked != wanted[place]);
            wrong.map(|(place, pulse)| format!("{place} is still connected to {:?}", pulse.linked))
        })
    }

    /// Returns the groups of regions that can reach each other.
    pub(crate) fn groups(&self) -> Vec<Vec<RegionId>> {
        let alone = self.partitioned.iter().map(|place| vec![*place]);
        let together = RegionId::ALL.into_iter().filter(|place| !self.partitioned.contains(place)).collect();
        alone.chain([together]).filter(|group: &Vec<RegionId>| !group.is_empty()).collect()
    }

    /// Heals every partition, and waits until all regions converge.
    pub(crate) fn heal(&mut self) -> Result<Convergence, Failure> {
        let mark = self.mark(&RegionId::ALL)?;
        self.request(&RegionId::ALL, &Order::Heal)?;
        self.partitioned.clear();
        self.converge(&RegionId::ALL)?;
        self.since(&mark)
    }

    /// Kills the process of a region.
    pub(crate) fn kill(&mut self, place: RegionId) -> Result<(), Failure> {
        self.member(place).process.kill()
    }

    /// Starts a region again, with its old name and address, and no data except the secret.
    pub(crate) fn restart(&mut self, place: RegionId) -> Result<Mark, Failure> {
        let others: Vec<RegionId> = place.others().collect();
        let mark = self.mark(&others)?;
        let peers = others.iter().map(|other| self.member(*other).address).collect();
        let address = self.member(place).address;
        let (process, address) = start_region(&self.secret, place, address, peers, false)?;
        let member = self.member(place);
        member.process = process;
        member.address = address;
        Ok(mark)
    }

    /// Waits until these regions have applied each other's updates and have equal fingerprints.
    pub(crate) fn converge(&mut self, group: &[RegionId]) -> Result<(), Failure> {
        let known = self.merge_expected(group);
        self.wait_for(group, |pulses| {
            let lacking = pulses.iter().find(|(_, pulse)| !pulse.applied.updates().is_superset(&known));
            if let Some((place, pulse)) = lacking {
                let updates = known.difference(pulse.applied.updates()).len();
                return Some(format!("{place} lacks {updates} updates"));
            }
            let fingerprints: BTreeSet<u128> = pulses.values().map(|pulse| pulse.fingerprint).collect();
            if fingerprints.len() > 1 {
                return Some(format!(
                    "replicas diverged: the same updates gave {} different fingerprints",
                    fingerprints.len()
                ));
            }
            None
        })
    }

    /// Returns the states of these regions. Compares each one with its expected state.
    pub(crate) fn views(&mut self, places: &[RegionId]) -> Result<Views, Failure> {
        let mut views = Views::new();
        for (place, answer) in self.request(places, &Order::Show)? {
            let member = self.member(place);
            let Answer::View(view) = answer else { return Err(member.process.unexpected_response(&answer)) };
            if let Some(words) = mismatch(&member.expected.view(), &view) {
                return Err(Failure::Wrong(format!("{place} {words}")));
            }
            views.insert(place, view);
        }
        Ok(views)
    }

    /// Returns the fingerprints of the regions.
    pub(crate) fn fingerprints(&mut self) -> Result<BTreeMap<RegionId, u128>, Failure> {
        let pulses = self.poll_status(&RegionId::ALL)?;
        Ok(pulses.into_iter().map(|(place, pulse)| (place, pulse.fingerprint)).collect())
    }

    /// Returns the time and traffic since the mark.
    pub(crate) fn since(&mut self, mark: &Mark) -> Result<Convergence, Failure> {
        let took = mark.started_at.elapsed();
        let pulses = self.poll_status(&RegionId::ALL)?;
        let mut sent = Sent::default();
        for (place, pulse) in &pulses {
            // A process that started after the mark has sent nothing before it.
            let before = mark.sent.get(place).copied().unwrap_or_default();
            sent = sent + (pulse.sent - before);
        }
        Ok(Convergence { duration: took, sent })
    }

    /// Starts a measurement.
    pub(crate) fn mark(&mut self, places: &[RegionId]) -> Result<Mark, Failure> {
        let pulses = self.poll_status(places)?;
        let sent = pulses.into_iter().map(|(place, pulse)| (place, pulse.sent)).collect();
        Ok(Mark { started_at: Instant::now(), sent })
    }

    /// From this call on, each of these regions must show the writes of all of them. Returns the ids of these
    /// updates.
    fn merge_expected(&mut self, group: &[RegionId]) -> CausalContext {
        let mut expected = Oracle::default();
        let mut known = CausalContext::default();
        for place in group {
            expected.merge(&self.members[place].expected);
            known.union_with(&self.members[place].known);
        }
        for place in group {
            let member = self.member(*place);
            member.expected = expected.clone();
            member.known = known.clone();
        }
        known
    }

    fn send_write(&mut self, place: RegionId, changes: &[Change], copies: usize) -> Result<(), Failure> {
        for change in changes {
            self.writes += 1;
            let number = self.writes;
            self.member(place).expected.write(number, change);
        }
        self.member(place).process.send(&Order::Write { changes: changes.to_vec(), copies })
    }

    fn await_write(&mut self, place: RegionId) -> Result<(), Failure> {
        let member = self.member(place);
        match member.process.receive()? {
            Answer::Written(token) => {
                member.known.union_with(token.updates());
                Ok(())
            }
            other => Err(member.process.unexpected_response(&other)),
        }
    }

    /// Polls the regions until `unmet_condition` returns `None`.
    fn wait_for(
        &mut self,
        places: &[RegionId],
        unmet_condition: impl Fn(&BTreeMap<RegionId, Pulse>) -> Option<String>,
    ) -> Result<(), Failure> {
        let started_at = Instant::now();
        while let Some(what) = unmet_condition(&self.poll_status(places)?) {
            if started_at.elapsed() > TIMEOUT {
                return Err(Failure::Late { waited: TIMEOUT, what });
            }
            self.progress.show(&what);
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn poll_status(&mut self, places: &[RegionId]) -> Result<BTreeMap<RegionId, Pulse>, Failure> {
        let mut pulses = BTreeMap::new();
        for (place, answer) in self.request(places, &Order::Pulse)? {
            let Answer::Pulse(pulse) = answer else {
                return Err(self.member(place).process.unexpected_response(&answer));
            };
            pulses.insert(place, pulse);
        }
        Ok(pulses)
    }

    /// Sends a command to these regions at the same time, and waits for their responses.
    fn request(&mut self, places: &[RegionId], order: &Order) -> Result<Vec<(RegionId, Answer)>, Failure> {
        for place in places {
            self.member(*place).process.send(order)?;
        }
        places.iter().map(|place| Ok((*place, self.member(*place).process.receive()?))).collect()
    }

    fn member(&mut self, place: RegionId) -> &mut Member {
        self.members.get_mut(&place).expect("there is a member for every place")
    }
}

/// Starts the process of a region, and its node.
fn start_region(
    secret: &str,
    place: RegionId,
    listen: SocketAddr,
    peers: Vec<SocketAddr>,
    apart: bool,
) -> Result<(Process, SocketAddr), Failure> {
    let start = Start { name: place.name().to_owned(), secret: secret.to_owned(), listen, peers, apart };
    let mut process = Process::spawn(place)?;
    match process.request(&Order::Start(start))? {
        Answer::Started(address) => Ok((process, address)),
        other => Err(process.unexpected_response(&other)),
    }
}
