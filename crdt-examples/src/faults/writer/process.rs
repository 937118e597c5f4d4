//! The process of one node, seen from the test.

use std::io::ErrorKind;
use std::process::Command;
use std::time::Duration;

use super::messages::{Order, Said};
use crate::process;

/// The argument with which a program starts itself again as a node. It is not for users.
pub const AS_MEMBER: &str = "--as-member";

/// The timeout for every response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A child process that reports its actions. Dropping this value kills it.
pub struct Process(process::Process);

impl Process {
    /// Starts this program again as a node. If `through` is not empty, this command runs the node.
    ///
    /// # Errors
    /// If the process does not start.
    pub fn spawn(through: &[String]) -> Result<Self, String> {
        let program = std::env::current_exe().map_err(|error| format!("who am I? {error}"))?;
        let mut command = match through {
            [] => Command::new(program),
            [wrapper, wrapper_args @ ..] => {
                let mut command = Command::new(wrapper);
                command.args(wrapper_args).arg(program);
                command
            }
        };
        let child = process::Process::spawn(command.arg(AS_MEMBER));
        child.map(Self).map_err(|error| format!("a node did not start: {error}"))
    }

    /// Returns the process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Sends a command.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn order(&mut self, order: &Order) -> Result<(), String> {
        self.0.send(order).map_err(|error| format!("a node is gone: {error}"))
    }

    /// Returns the messages since the last call, without waiting.
    pub fn heard(&self) -> impl Iterator<Item = Said> + '_ {
        self.0.received()
    }

    /// Returns the next message.
    ///
    /// # Errors
    /// If the process has ended, or sends nothing for too long.
    pub fn next(&self) -> Result<Said, String> {
        self.0.receive(TIMEOUT).map_err(|error| match error.kind() {
            ErrorKind::TimedOut => format!("a node said nothing for {TIMEOUT:?}"),
            _ => "a node ended by itself".to_owned(),
        })
    }

    /// Kills the process, as a power failure does. Returns its last messages.
    ///
    /// # Errors
    /// If the process had ended before.
    pub fn kill(mut self) -> Result<Vec<Said>, String> {
        if let Some(status) = self.0.exit_status() {
            return Err(format!("a node ended by itself ({status})"));
        }
        self.0.kill().map_err(|error| format!("a node cannot be killed: {error}"))
    }
}
