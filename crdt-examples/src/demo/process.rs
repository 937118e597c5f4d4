//! The process of one region, seen from the demo.

use std::io::{self, BufReader};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use super::args::AS_REGION;
use super::error::Failure;
use super::messages::{Answer, Order, Place, read_message, write_message};

/// The time limit of one order. Orders to write wait for copies for a shorter time.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// A process that carries out orders. It ends with this value at the latest.
pub(crate) struct Process {
    place: Place,
    child: Child,
    orders: ChildStdin,
    answers: Receiver<io::Result<Answer>>,
}

impl Process {
    /// Starts this program again, as a region.
    pub(crate) fn spawn(place: Place) -> Result<Self, Failure> {
        let not_started =
            |error: io::Error| Failure::Process { place, what: format!("did not start: {error}") };
        let program = std::env::current_exe().map_err(not_started)?;
        let mut command = Command::new(program);
        command.arg(AS_REGION).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(not_started)?;
        let orders = child.stdin.take().expect("the input is piped");
        let output = child.stdout.take().expect("the output is piped");
        let (sender, answers) = sync_channel(1);
        thread::spawn(move || listen(output, &sender));
        Ok(Self { place, child, orders, answers })
    }

    /// Returns the process id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends an order. Take its [`answer`](Process::answer) before the next order.
    pub(crate) fn send(&mut self, order: &Order) -> Result<(), Failure> {
        write_message(&mut self.orders, order).map_err(|error| self.lost(&error.to_string()))
    }

    /// Waits for the answer to the last order.
    pub(crate) fn answer(&mut self) -> Result<Answer, Failure> {
        match self.answers.recv_timeout(ANSWER_LIMIT) {
            Ok(Ok(Answer::Refused(reason))) => Err(Failure::Refused { place: self.place, reason }),
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(self.lost(&error.to_string())),
            Err(RecvTimeoutError::Timeout) => {
                let what = format!("{} has not answered", self.place);
                Err(Failure::Late { waited: ANSWER_LIMIT, what })
            }
            Err(RecvTimeoutError::Disconnected) => Err(self.lost("no answer")),
        }
    }

    /// Sends an order and waits for the answer.
    pub(crate) fn ask(&mut self, order: &Order) -> Result<Answer, Failure> {
        self.send(order)?;
        self.answer()
    }

    /// Returns the error for an answer that does not fit its order.
    pub(crate) fn confused(&self, answer: &Answer) -> Failure {
        Failure::Process {
            place: self.place,
            what: format!("gave another answer than asked for: {answer:?}"),
        }
    }

    /// Kills the process without a warning, as a power failure does (on Unix, SIGKILL).
    pub(crate) fn kill(&mut self) -> Result<(), Failure> {
        let killed = self.child.kill().and_then(|()| self.child.wait());
        killed.map(|_| ()).map_err(|error| self.lost(&error.to_string()))
    }

    /// Explains a broken connection to the process. The pipes close a moment before the exit status is known.
    fn lost(&mut self, error: &str) -> Failure {
        for _ in 0..100 {
            if let Ok(Some(status)) = self.child.try_wait() {
                return Failure::Process { place: self.place, what: format!("ended by itself ({status})") };
            }
            thread::sleep(Duration::from_millis(2));
        }
        Failure::Process { place: self.place, what: format!("is out of reach: {error}") }
    }
}

/// Leaves no process behind, however the demo ends. If the demo is killed, the regions notice the end of
/// their input.
impl Drop for Process {
    fn drop(&mut self) {
        // The process can have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Passes the answers of a process on until it ends.
fn listen(output: ChildStdout, answers: &SyncSender<io::Result<Answer>>) {
    let mut output = BufReader::new(output);
    while let Some(answer) = read_message(&mut output).transpose() {
        let broken = answer.is_err();
        if answers.send(answer).is_err() || broken {
            return;
        }
    }
}
