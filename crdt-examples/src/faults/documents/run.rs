//! Starts and kills the hosts, and compares them with a record of their reports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crdt_examples::faults::writer::AS_MEMBER;
use crdt_examples::process::Process;
use crdt_sync::certs::Ca;

use super::Plan;
use super::host::{Order, Report, SEATS, Start};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The timeout for the hosts to converge.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The number of documents whose last seats are sold at the end.
const SAMPLE: u64 = 100;

/// The reports of the hosts.
#[derive(Default)]
struct Record {
    notes: BTreeMap<u64, BTreeSet<u64>>,
    sold: BTreeMap<u64, u64>,
}

impl Record {
    fn add(&mut self, report: Report) {
        if let Report::Wrote { notes, sold } = report {
            for (number, note) in notes {
                self.notes.entry(number).or_default().insert(note);
            }
            for number in sold {
                *self.sold.entry(number).or_default() += 1;
            }
        }
    }
}

struct Run {
    ca: Ca,
    dir: PathBuf,
    listen: Vec<SocketAddr>,
    documents: u64,
    incarnations: u64,
    record: Record,
}

/// The notes and free seats of each document.
type View = BTreeMap<u64, (Vec<u64>, u64)>;

pub(crate) fn execute(plan: &Plan) -> Result<(), String> {
    let dir = std::env::temp_dir().join(format!("documents-test-{}", std::process::id()));
    std::fs::create_dir_all(&dir).map_err(error_text)?;
    let result = execute_in(plan, dir.clone());
    let _ = std::fs::remove_dir_all(dir);
    result
}

fn execute_in(plan: &Plan, dir: PathBuf) -> Result<(), String> {
    // These sockets only pick free ports, and close before the hosts start. Each host keeps its port across restarts.
    let sockets = NAMES.map(|_| UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)));
    let listen = sockets.into_iter().map(|socket| socket?.local_addr()).collect::<Result<_, _>>();
    let ca = Ca::generate("shows").map_err(error_text)?;
    let listen = listen.map_err(error_text)?;
    let mut run =
        Run { ca, dir, listen, documents: plan.documents, incarnations: 0, record: Record::default() };
    let mut hosts = (0..NAMES.len()).map(|at| run.start(at)).collect::<Result<Vec<_>, _>>()?;

    let started_at = Instant::now();
    run.run(&mut hosts[0], &Order::Fill)?;
    println!("{} documents created in {:.1?}", plan.documents, started_at.elapsed());
    run.settle(&mut hosts)?;

    for host in &mut hosts {
        host.send(&Order::Work).map_err(send_error)?;
    }
    for kill in 0..plan.kills as usize {
        sleep(Duration::from_millis(500 + 300 * (kill as u64 % 5)));
        let at = kill % NAMES.len();
        let last: Vec<Report> = hosts[at].kill().map_err(error_text)?;
        for report in last {
            run.record.add(report);
        }
        hosts[at] = run.start(at)?;
        hosts[at].send(&Order::Work).map_err(send_error)?;
    }
    for host in &mut hosts {
        run.run(host, &Order::Stop)?;
    }
    let notes: usize = run.record.notes.values().map(BTreeSet::len).sum();
    println!("{notes} writes acknowledged, {} kills", plan.kills);
    let view = run.settle(&mut hosts)?;
    run.check(&view)?;
    run.sell_out(&mut hosts, &view)?;
    println!("nothing is lost, and every seat was sold once");
    Ok(())
}

impl Run {
    fn start(&mut self, index: usize) -> Result<Process, String> {
        let identity = self.ca.issue(NAMES[index]).map_err(error_text)?;
        let mut peers = self.listen.clone();
        let listen = peers.remove(index);
        self.incarnations += 1;
        let start = Start {
            ca: self.ca.cert_pem().to_owned(),
            cert: identity.cert_pem().to_owned(),
            key: identity.key_pem().to_owned(),
            data: self.dir.join(NAMES[index]),
            listen,
            peers,
            documents: self.documents,
            first: self.incarnations << 32,
        };
        let mut host = spawn()?;
        host.send(&Order::Start(start)).map_err(send_error)?;
        match host.receive(Duration::MAX).map_err(|_| format!("{} ended by itself", NAMES[index]))? {
            Report::Ready { after, memory, evicted } => {
                println!("{} started in {after:.1?} with {evicted} documents and {memory} kB", NAMES[index]);
                Ok(host)
            }
            other => Err(format!("{} said {other:?}", NAMES[index])),
        }
    }

    /// Sends a command, and waits until it completes.
    fn run(&mut self, host: &mut Process, order: &Order) -> Result<View, String> {
        host.send(order).map_err(send_error)?;
        self.wait(host)
    }

    fn wait(&mut self, host: &Process) -> Result<View, String> {
        let mut view = View::new();
        loop {
            match host.receive(Duration::MAX).map_err(|_| "a host ended by itself".to_owned())? {
                Report::Done { .. } => return Ok(view),
                Report::Document { number, notes, seats } => _ = view.insert(number, (notes, seats)),
                report => self.record.add(report),
            }
        }
    }

    /// Waits until all hosts converge.
    fn settle(&mut self, hosts: &mut [Process]) -> Result<View, String> {
        let started_at = Instant::now();
        loop {
            let mut views = Vec::new();
            for host in &mut *hosts {
                views.push(self.run(host, &Order::Show)?);
            }
            let differing: Vec<u64> = (0..self.documents)
                .filter(|number| views.iter().any(|view| view.get(number) != views[0].get(number)))
                .collect();
            if differing.is_empty() {
                println!("the hosts are equal after {:.1?}", started_at.elapsed());
                return Ok(views.remove(0));
            }
            if started_at.elapsed() > TIMEOUT {
                let first = differing[0];
                let shown: Vec<_> = views.iter().map(|view| &view[&first]).collect();
                return Err(format!("{} documents differ; {first} is {shown:?}", differing.len()));
            }
            sleep(Duration::from_millis(200));
        }
    }

    fn check(&self, view: &View) -> Result<(), String> {
        for (number, notes) in &self.record.notes {
            let shown: BTreeSet<u64> = view[number].0.iter().copied().collect();
            if let Some(lost) = notes.difference(&shown).next() {
                return Err(format!("the note {lost} of document {number} is lost"));
            }
        }
        for (number, sold) in &self.record.sold {
            // A killed host may not have reported its last sales.
            if sold + view[number].1 > SEATS {
                return Err(format!("document {number}: {sold} seats sold, and {} left", view[number].1));
            }
        }
        Ok(())
    }

    fn sell_out(&mut self, hosts: &mut [Process], view: &View) -> Result<(), String> {
        let sample: Vec<u64> = (0..self.documents.min(SAMPLE)).collect();
        let before: u64 = sample.iter().map(|number| view[number].1).sum();
        self.record.sold.clear();
        for host in &mut *hosts {
            host.send(&Order::SellOut(sample.clone())).map_err(send_error)?;
        }
        for host in &*hosts {
            self.wait(host)?;
        }
        let sold: u64 = self.record.sold.values().sum();
        println!("{sold} of {before} seats sold in {} documents", sample.len());
        if sold == before { Ok(()) } else { Err("some seats cannot be sold, or were sold twice".to_owned()) }
    }
}

fn spawn() -> Result<Process, String> {
    let program = std::env::current_exe().map_err(error_text)?;
    Process::spawn(Command::new(program).arg(AS_MEMBER)).map_err(error_text)
}

fn send_error(error: std::io::Error) -> String {
    format!("a host is gone: {error}")
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
