//! A host for replicated JSON documents: see `crdt-host --help`.

mod cli;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use cli::args::{self, Invocation};
use cli::commands::Task;
use cli::settings::Settings;
use cli::{backup, certs, doctor, help, log, print, remote, run, status, transfer};
use crdt_host::access::{self, Tokens};
use crdt_host::health::one_line;

/// A large change temporarily needs many times its size in memory. This allocator returns that memory to the system.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // With huge pages, a few live bytes keep 2 MiB resident. If this call fails, the host merely uses more memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let Invocation { task, settings, warnings } = match args::parse(std::env::args_os().skip(1)) {
        Ok(invocation) => invocation,
        Err(error) => return usage_error(&error),
    };
    let has_log = matches!(task, Task::Serve | Task::Mirror);
    let is_mirror = matches!(task, Task::Mirror);
    if has_log {
        log::start(settings.logs_json);
    }
    for warning in warnings {
        if has_log {
            tracing::warn!(warning, "setting ignored");
        } else {
            eprintln!("crdt-host: warning: {}", one_line(&warning));
        }
    }
    match perform(task, &settings) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage(error)) => usage_error(error),
        Err(Failure::Task(error)) if has_log && settings.logs_json => {
            if is_mirror {
                tracing::error!(error, "the mirror failed");
            } else {
                tracing::error!(error, "the host failed");
            }
            ExitCode::FAILURE
        }
        Err(Failure::Task(error)) => fail(&error, 1),
        Err(Failure::Unresponsive(names)) => fail(
            &format!("no answer from {names}; the file is written, but may lack changes that only they have"),
            3,
        ),
    }
}

enum Failure {
    /// A required option is missing.
    Usage(&'static str),
    Task(String),
    /// A backup or an export was written, but these members did not respond.
    Unresponsive(String),
}

fn perform(task: Task, settings: &Settings) -> Result<(), Failure> {
    let result = match task {
        Task::Help(text) => print(&text),
        Task::Version => print(concat!("crdt-host ", env!("CARGO_PKG_VERSION"), "\n")),
        Task::Serve => {
            release_freed_memory();
            run::run(settings)
        }
        Task::Doctor => doctor::run(settings),
        Task::Secret => print(&format!("{}\n", crdt_sync::Identity::new_secret())),
        Task::Certificates { names } => {
            let dir = settings.certs.as_ref().ok_or(Failure::Usage("certs needs --dir DIR"))?;
            certs::make(settings, dir, &names)
        }
        Task::Token { name, rights } => {
            let file = settings.tokens.as_ref().ok_or(Failure::Usage("token needs --tokens FILE"))?;
            add_token(file, &name, &rights)
        }
        Task::Backup { to } => backup::copy(settings, to.as_ref()),
        Task::Download { to } => match backup::download(settings, to.as_ref()) {
            Ok(Some(members)) => return Err(Failure::Unresponsive(members)),
            done => done.map(drop),
        },
        Task::Restore { prefixes, .. } if !prefixes.is_empty() && !settings.is_new => {
            return Err(Failure::Usage("restore needs one file; prefixes before it need --as-new"));
        }
        Task::Restore { from, prefixes } => backup::restore(settings, from.as_ref(), &prefixes),
        Task::Compact => backup::compact(settings),
        #[cfg(not(feature = "mirror"))]
        Task::Mirror => {
            Err("this program was built without the mirror; build it with `--features mirror`".to_owned())
        }
        #[cfg(feature = "mirror")]
        Task::Mirror => {
            let database = settings.mirror.database.as_ref();
            cli::mirror::run(settings, database.ok_or(Failure::Usage("mirror needs --database URL"))?)
        }
        Task::Export => match transfer::export::run(settings) {
            Ok(Some(members)) => return Err(Failure::Unresponsive(members)),
            done => done.map(drop),
        },
        Task::Import { from } => transfer::import::run(settings, &from),
        Task::Recover { from, patterns } => transfer::recover::run(settings, from.as_ref(), &patterns),
        Task::Status => status::show(settings),
        Task::Admin { command, .. } if command == "retire" && !settings.is_gone_for_good => {
            return Err(Failure::Usage(
                "retire cannot be undone; add --gone-for-good if the host will never run again",
            ));
        }
        Task::Admin { command, .. } if command == "reclaim" && !settings.is_gone_for_good => {
            return Err(Failure::Usage(
                "reclaim can oversell, because sales that only the lost store recorded are forgotten; add \
                 --gone-for-good if that store will never run again",
            ));
        }
        Task::Admin { command, argument } => remote::command(settings, &command, argument.as_deref()),
    };
    result.map_err(Failure::Task)
}

/// Lets an idle host return freed memory to the system.
///
/// The allocator purges memory a second after it was freed, but only when another page is freed. So a thread
/// periodically frees one large block, which has its own page and is never touched.
fn release_freed_memory() {
    let release = || {
        loop {
            std::thread::sleep(Duration::from_secs(1));
            drop(std::hint::black_box(Vec::<u8>::with_capacity(4 << 20)));
        }
    };
    // Without the thread, the memory returns with later requests.
    let _ = std::thread::Builder::new().name("release-memory".to_owned()).spawn(release);
}

/// Creates and prints a token. A user may have several, because the old one must work during a rotation.
fn add_token(file: &Path, name: &str, rights: &[String]) -> Result<(), String> {
    let token = access::add_token(file, name, rights)?;
    if Tokens::load(file).is_ok_and(|tokens| tokens.count_of(name) > 1) {
        let file = file.display().to_string();
        eprintln!(
            "crdt-host: warning: older tokens of {} stay valid until you delete their lines in {}",
            one_line(name),
            one_line(&file)
        );
    }
    print(&format!("{token}\n"))
}

fn usage_error(error: &str) -> ExitCode {
    fail(&format!("{error}; see {}", help::hint(std::env::args_os().skip(1))), 2)
}

fn fail(error: &str, status: u8) -> ExitCode {
    eprintln!("crdt-host: {}", one_line(error));
    ExitCode::from(status)
}
