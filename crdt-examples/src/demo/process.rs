//! The process of one region, seen from the demo.

use std::io;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crdt_examples::process;

use super::args::AS_REGION;
use super::error::Failure;
use super::messages::{Answer, Order, RegionId};

/// The timeout for one command. It exceeds the time that a write command waits for replication.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A child process that executes commands. Dropping this value kills it.
pub(crate) struct Process {
    place: RegionId,
    child: process::Process,
}

impl Process {
    /// Starts this program again, as a region.
    pub(crate) fn spawn(place: RegionId) -> Result<Self, Failure> {
        let not_started =
            |error: io::Error| Failure::Process { place, what: format!("did not start: {error}") };
        let program = std::env::current_exe().map_err(not_started)?;
        let child = process::Process::spawn(Command::new(program).arg(AS_REGION)).map_err(not_started)?;
        Ok(Self { place, child })
    }

    /// Returns the process id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a command. Call [`receive`](Process::receive) before sending the next one.
    pub(crate) fn send(&mut self, order: &Order) -> Result<(), Failure> {
        self.child.send(order).map_err(|error| self.connection_error(&error.to_string()))
    }

    /// Waits for the response to the last command.
    pub(crate) fn receive(&mut self) -> Result<Answer, Failure> {
        match self.child.receive(RESPONSE_TIMEOUT) {
            Ok(Answer::Refused(reason)) => Err(Failure::Refused { place: self.place, reason }),
            Ok(answer) => Ok(answer),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                let what = format!("{} has not answered", self.place);
                Err(Failure::Late { waited: RESPONSE_TIMEOUT, what })
            }
            Err(error) => Err(self.connection_error(&error.to_string())),
        }
    }

    /// Sends a command and waits for the response.
    pub(crate) fn request(&mut self, order: &Order) -> Result<Answer, Failure> {
        self.send(order)?;
        self.receive()
    }

    /// Returns the error for a response that does not match its command.
    pub(crate) fn unexpected_response(&self, answer: &Answer) -> Failure {
        Failure::Process { place: self.place, what: format!("sent an unexpected response: {answer:?}") }
    }

    /// Kills the process without a warning, as a power failure does (on Unix, SIGKILL).
    pub(crate) fn kill(&mut self) -> Result<(), Failure> {
        self.child.kill::<Answer>().map(drop).map_err(|error| self.connection_error(&error.to_string()))
    }

    /// Explains a broken connection to the process. The pipes close a moment before the exit status is known.
    fn connection_error(&mut self, error: &str) -> Failure {
        for _ in 0..100 {
            if let Some(status) = self.child.exit_status() {
                return Failure::Process {
                    place: self.place,
                    what: format!("exited unexpectedly ({status})"),
                };
            }
            thread::sleep(Duration::from_millis(2));
        }
        Failure::Process { place: self.place, what: format!("is unreachable: {error}") }
    }
}
