//! A child process with lines on its input and output. A message is one line of JSON.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The longest line that either side accepts. The state in the largest run of the demo takes 2 MB.
const MAX_LINE: u64 = 256 << 20;

/// A running child process. Dropping this value kills it.
pub struct Process {
    child: Child,
    input: ChildStdin,
    lines: Receiver<io::Result<String>>,
}

impl Process {
    /// Starts the command with pipes as its input and output.
    ///
    /// # Errors
    /// If the process does not start.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = child.stdin.take().expect("the input is piped");
        let mut output = BufReader::new(child.stdout.take().expect("the output is piped"));
        let (sender, lines) = channel();
        thread::spawn(move || {
            while let Some(line) = read_line(&mut output, MAX_LINE).transpose() {
                let is_broken = line.is_err();
                if sender.send(line).is_err() || is_broken {
                    return;
                }
            }
        });
        Ok(Self { child, input, lines })
    }

    /// Writes a line to the input.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn send_line(&mut self, line: &str) -> io::Result<()> {
        writeln!(self.input, "{line}")
    }

    /// Writes a message to the input.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        write_message(&mut self.input, message)
    }

    /// Kills the process, as a power failure does (on Unix with SIGKILL). Returns its unread messages.
    ///
    /// # Errors
    /// If the process cannot be killed.
    pub fn kill<T: DeserializeOwned>(&mut self) -> io::Result<Vec<T>> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(messages(self.lines.iter()).collect())
    }

    /// Waits for the end of the process.
    ///
    /// # Errors
    /// If the operating system gives no exit status.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }

    /// Returns the exit status if the process has ended.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Returns the process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits for the next line of the output.
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] after the limit. Another kind if the output has ended or is invalid.
    pub fn receive_line(&self, limit: Duration) -> io::Result<String> {
        self.lines.recv_timeout(limit).map_err(|error| match error {
            RecvTimeoutError::Timeout => io::Error::from(io::ErrorKind::TimedOut),
            RecvTimeoutError::Disconnected => io::Error::new(io::ErrorKind::UnexpectedEof, "no answer"),
        })?
    }

    /// Waits for the next message.
    ///
    /// # Errors
    /// As [`receive_line`](Self::receive_line), or if the line is no such message.
    pub fn receive<T: DeserializeOwned>(&self, limit: Duration) -> io::Result<T> {
        Ok(serde_json::from_str(&self.receive_line(limit)?)?)
    }

    /// Returns the messages that have arrived, without waiting.
    pub fn received<T: DeserializeOwned>(&self) -> impl Iterator<Item = T> {
        messages(self.lines.try_iter())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process can have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reads the next message. Returns `None` if the other side is gone.
///
/// # Errors
/// If the line is too long, incomplete, or no such message.
pub fn read_message<T: DeserializeOwned>(from: &mut impl BufRead) -> io::Result<Option<T>> {
    let Some(line) = read_line(from, MAX_LINE)? else { return Ok(None) };
    Ok(Some(serde_json::from_str(&line)?))
}

/// Writes one message.
///
/// # Errors
/// If the other side is gone.
pub fn write_message(to: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    to.write_all(&line)?;
    to.flush()
}

/// Parses lines up to the first invalid one, because a kill can truncate the last line.
fn messages<T: DeserializeOwned>(lines: impl Iterator<Item = io::Result<String>>) -> impl Iterator<Item = T> {
    lines.map_while(|line| serde_json::from_str(&line.ok()?).ok())
}

fn read_line(from: &mut impl BufRead, max_bytes: u64) -> io::Result<Option<String>> {
    let mut line = String::new();
    io::Read::take(from, max_bytes).read_line(&mut line)?;
    match line.pop() {
        None => Ok(None),
        Some('\n') => Ok(Some(line)),
        Some(_) => Err(io::Error::new(io::ErrorKind::InvalidData, "a line is too long or truncated")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unterminated_line_is_rejected_and_eof_is_not_an_error() {
        assert!(read_line(&mut BufReader::new(io::repeat(b'x')), 1_000).is_err());
        assert!(read_message::<u8>(&mut &b"7"[..]).is_err());
        assert!(read_message::<u8>(&mut &b"\"seven\"\n"[..]).is_err());
        assert_eq!(read_message::<u8>(&mut &b"7\n"[..]).unwrap(), Some(7));
        assert_eq!(read_message::<u8>(&mut &b""[..]).unwrap(), None);
    }
}
