//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::figures::Part;

pub(crate) const USAGE: &str = "\
--parts LIST        some of fresh,simulated,replaced,busy; default all
--sizes LIST        nodes of the part `fresh`; default 3,10,30,100
--simulated N       nodes of the part `simulated`; default 1000
--replaced N        nodes of the part `replaced`; default 10
--replacements N    default 1000
--busy N            nodes of the part `busy`; default 100
--busy-writes N     its writes; default 400
--busy-rate N       its writes in a second; default 28
--pace-ms N         the least time between two replacements; default 100
--idle-seconds N    the pause before the idle figures, and the time for them; default 15
--writes N          measured writes; default 50
--interval-ms N     the gossip interval of chitchat; default 1000
--few-links BOOL    `Config::few_links` of our real nodes; default false
--retire BOOL       our seed retires each replaced node when its link has ended; default false
--json FILE         write the figures
--svg FILE          write the plot";

pub(crate) struct Options {
    pub(crate) parts: Vec<Part>,
    sizes: Vec<usize>,
    simulated: usize,
    replaced: usize,
    pub(crate) replacements: usize,
    busy: usize,
    pub(crate) busy_writes: usize,
    pub(crate) busy_rate: usize,
    pub(crate) pace: Duration,
    pub(crate) idle: Duration,
    pub(crate) writes: usize,
    pub(crate) interval: Duration,
    pub(crate) few_links: bool,
    pub(crate) retire: bool,
    pub(crate) json: Option<PathBuf>,
    pub(crate) svg: Option<PathBuf>,
}

impl Options {
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let mut options = Self {
            parts: vec![Part::Fresh, Part::Simulated, Part::Replaced, Part::Busy],
            sizes: vec![3, 10, 30, 100],
            simulated: 1_000,
            replaced: 10,
            replacements: 1_000,
            busy: 100,
            busy_writes: 400,
            busy_rate: 28,
            pace: Duration::from_millis(100),
            idle: Duration::from_secs(15),
            writes: 50,
            interval: Duration::from_secs(1),
            few_links: false,
            retire: false,
            json: None,
            svg: None,
        };
        while let Some(name) = words.next() {
            let value = words.next().with_context(|| format!("{name} has no value; see --help"))?;
            options.set(&name, &value).with_context(|| format!("cannot use {name} {value}"))?;
        }
        Ok(options)
    }

    pub(crate) fn sizes_of(&self, part: Part) -> Vec<usize> {
        match part {
            Part::Fresh => self.sizes.clone(),
            Part::Simulated => vec![self.simulated],
            Part::Replaced => vec![self.replaced],
            Part::Busy => vec![self.busy],
        }
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        match name {
            "--parts" => {
                let parts = value.split(',').map(|part| serde_json::from_value(part.into()));
                self.parts = parts.collect::<Result<_, _>>()?;
            }
            "--sizes" => {
                self.sizes = value.split(',').map(|size| at_least(2, size)).collect::<Result<_>>()?
            }
            "--simulated" => self.simulated = at_least(2, value)?,
            "--replaced" => self.replaced = at_least(2, value)?,
            "--replacements" => self.replacements = at_least(0, value)?,
            "--busy" => self.busy = at_least(2, value)?,
            "--busy-writes" => self.busy_writes = at_least(1, value)?,
            "--busy-rate" => self.busy_rate = at_least(1, value)?,
            "--pace-ms" => self.pace = Duration::from_millis(value.parse()?),
            "--idle-seconds" => self.idle = Duration::from_secs(at_least(1, value)? as u64),
            "--writes" => self.writes = at_least(1, value)?,
            "--interval-ms" => self.interval = Duration::from_millis(at_least(1, value)? as u64),
            "--few-links" => self.few_links = value.parse()?,
            "--retire" => self.retire = value.parse()?,
            "--json" => self.json = Some(value.into()),
            "--svg" => self.svg = Some(value.into()),
            _ => bail!("unknown option; see --help"),
        }
        Ok(())
    }
}

fn at_least(least: u16, text: &str) -> Result<usize> {
    let number: u16 = text.parse()?;
    ensure!(number >= least, "the least value is {least}");
    Ok(number.into())
}
