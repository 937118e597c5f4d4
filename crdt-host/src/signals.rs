//! Signals of the operating system, and a check for missing input.

/// A signal that the program handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGTERM, SIGINT or Ctrl-C: shut down gracefully.
    Stop,
    /// SIGHUP: the terminal has closed, or a service should reload its files.
    HangUp,
}

/// Receives the signals that arrive after its creation.
#[derive(Debug)]
#[cfg(unix)]
pub struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    hang_up: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl Signals {
    /// Starts to receive signals.
    ///
    /// # Errors
    /// If a signal handler cannot be registered, or there is no tokio runtime.
    pub fn new() -> std::io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.terminate.recv() => Signal::Stop,
            _ = self.interrupt.recv() => Signal::Stop,
            _ = self.hang_up.recv() => Signal::HangUp,
        }
    }
}

/// Receives the signals that arrive after its creation.
#[derive(Debug)]
#[cfg(not(unix))]
pub struct Signals;

#[cfg(not(unix))]
impl Signals {
    /// Starts to receive signals.
    ///
    /// # Errors
    /// If a signal handler cannot be registered, or there is no tokio runtime.
    pub fn new() -> std::io::Result<Self> {
        Ok(Self)
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Signal {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
        Signal::Stop
    }
}

/// Returns whether standard input is `/dev/null` or was closed at startup.
#[must_use]
pub fn has_no_input() -> bool {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd;
        use std::os::unix::fs::MetadataExt;

        // If a program is started without input, the standard library opens /dev/null.
        let input = std::io::stdin().as_fd().try_clone_to_owned().map(std::fs::File::from);
        let device =
            |file: std::io::Result<std::fs::Metadata>| file.ok().map(|file| (file.rdev(), file.ino()));
        let input = device(input.and_then(|input| input.metadata()));
        input.is_some() && input == device(std::fs::metadata("/dev/null"))
    }
    #[cfg(not(unix))]
    false
}
