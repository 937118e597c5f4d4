//! The output of the demo.

use std::io::{IsTerminal, Write, stderr};
use std::time::Instant;

use crdt_examples::shop::View;

use super::cluster::Cluster;
use super::error::Failure;
use super::messages::RegionId;
use super::stories::{Outcome, STORIES, Story};

/// Plays every story and prints it.
///
/// # Errors
/// Returns the first failure, with the name of its story.
pub(crate) fn run_stories(out: &mut impl Write, updates: usize) -> Result<(), String> {
    let started_at = Instant::now();
    let mut cluster = start_cluster(out).map_err(|error| format!("startup failed: {error}"))?;
    for (number, story) in STORIES.iter().enumerate() {
        let result = run_story(out, &mut cluster, (number, story), updates);
        result.map_err(|error| format!("scenario {number}, {}, failed: {error}", story.title))?;
    }
    print_summary(out, &mut cluster, started_at).map_err(|error| format!("the final check failed: {error}"))
}

fn start_cluster(out: &mut impl Write) -> Result<Cluster, Failure> {
    writeln!(out, "Three processes on loopback, using mutual TLS with a secret generated for this run.\n")?;
    let progress = Progress { is_enabled: stderr().is_terminal() };
    let cluster = Cluster::start(progress)?;
    let mut rows = Vec::new();
    for (place, id, address) in cluster.processes() {
        rows.push([place.to_string(), id.to_string(), address.to_string()]);
    }
    writeln!(out, "{}", table(["region", "process", "listens on"], &rows))?;
    Ok(cluster)
}

fn run_story(
    out: &mut impl Write,
    cluster: &mut Cluster,
    (number, story): (usize, &Story),
    updates: usize,
) -> Result<(), Failure> {
    // This line comes first, so that a reader of a pipe sees the progress.
    writeln!(out, "{number}. {}: {}\n", story.title, story.plot.replace('\n', "\n   "))?;
    out.flush()?;
    let ending = (story.play)(cluster, updates)?;
    Progress { is_enabled: stderr().is_terminal() }.clear();
    writeln!(out, "{}", table(["region", "shows", "before", "after"], &rows(story, &ending)))?;
    let took = ending.convergence.duration;
    let sent = ending.convergence.sent;
    let millis = grouped(took.as_millis().max(1));
    let bytes = grouped(sent.frame_bytes);
    let frames = grouped(sent.frames);
    // A frame counts when QUIC accepts it, which can be before its packet leaves.
    let rest = grouped(sent.bytes.saturating_sub(sent.frame_bytes));
    writeln!(out, "   converged after {millis} ms")?;
    writeln!(out, "   replication: {bytes} bytes in {frames} frames")?;
    writeln!(out, "   other traffic: {rest} bytes, such as TLS handshakes and QUIC overhead")?;
    writeln!(out, "   verified: {}\n", ending.invariant.replace('\n', "\n   "))?;
    out.flush()?;
    Ok(())
}

fn print_summary(out: &mut impl Write, cluster: &mut Cluster, started_at: Instant) -> Result<(), Failure> {
    let fingerprints = cluster.fingerprints()?;
    let rows: Vec<_> =
        fingerprints.iter().map(|(place, print)| [place.to_string(), format!("{print:032x}")]).collect();
    writeln!(out, "{}", table(["region", "fingerprint"], &rows))?;
    let first = fingerprints.values().next();
    if fingerprints.values().any(|print| Some(print) != first) {
        return Err(Failure::Wrong("replicas diverged: the state fingerprints differ".to_owned()));
    }
    let seconds = started_at.elapsed().as_secs_f64();
    writeln!(
        out,
        "All {} scenarios passed, and the three replicas converged. ({seconds:.1} s)",
        STORIES.len()
    )?;
    Ok(())
}

/// Returns one row for each region and part of its state.
fn rows(story: &Story, ending: &Outcome) -> Vec<[String; 4]> {
    let mut rows = Vec::new();
    for place in RegionId::ALL {
        for (at, (name, show)) in story.aspects.iter().enumerate() {
            let region = if at == 0 { place.to_string() } else { String::new() };
            let cell =
                |view: Option<&View>| view.map_or_else(|| "(killed)".to_owned(), |view| or_none(show(view)));
            rows.push([
                region,
                (*name).to_owned(),
                cell(ending.before.get(&place)),
                cell(ending.after.get(&place)),
            ]);
        }
    }
    rows
}

fn or_none(text: String) -> String {
    if text.is_empty() { "-".to_owned() } else { text }
}

/// Formats columns. Each is as wide as its longest cell.
fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    let widths: [usize; N] = std::array::from_fn(|column| {
        let cells = rows.iter().map(|row| row[column].as_str()).chain([header[column]]);
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    });
    let mut table = table_line(&header, &widths);
    for row in rows {
        table += &table_line(row, &widths);
    }
    table
}

fn table_line(cells: &[impl AsRef<str>], widths: &[usize]) -> String {
    let padded: Vec<String> =
        cells.iter().zip(widths).map(|(cell, &width)| format!("{:width$}", cell.as_ref())).collect();
    format!("   {}", padded.join("   ")).trim_end().to_owned() + "\n"
}

/// Formats a non-negative whole number in groups of three digits.
pub(crate) fn grouped(number: impl ToString) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// The last line of a terminal. It names the current wait.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    is_enabled: bool,
}

impl Progress {
    /// Replaces the line.
    pub(crate) fn show(self, text: &str) {
        if self.is_enabled {
            eprint!("\r\x1b[K   … {text}");
        }
    }

    fn clear(self) {
        if self.is_enabled {
            eprint!("\r\x1b[K");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_and_no_line_ends_in_spaces() {
        let rows = [["tokyo".to_owned(), "10".to_owned()], ["são-paulo".to_owned(), String::new()]];
        assert_eq!(
            table(["region", "likes"], &rows),
            "   region      likes\n   tokyo       10\n   são-paulo\n"
        );
    }

    #[test]
    fn digits_come_in_threes() {
        let cases = [(0, "0"), (999, "999"), (1_000, "1,000"), (1_234_567, "1,234,567")];
        for (number, text) in cases {
            assert_eq!(grouped(number), text);
        }
    }
}
