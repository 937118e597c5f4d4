//! Evaluates the shipped alert rules on the metrics of the pods, as Prometheus does.
//!
//! The parser knows only the forms that the rules use. It panics for any other rule on a metric of the library.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use super::recorder::Recorder;

const RULES: &str = include_str!("../../../../crdt-host/alerts.yml");
const JOB: &str = "the job";

pub(super) struct Alerts {
    recorder: Recorder,
    rules: Vec<Rule>,
}

struct Rule {
    name: &'static str,
    metric: &'static str,
    condition: Condition,
    /// How long the condition must hold before the alert fires.
    delay: Duration,
    /// One series for each node, or one for the job.
    series: BTreeMap<String, Series>,
}

#[derive(Clone, Copy)]
enum Condition {
    Equals(f64),
    Exceeds(f64),
    /// The metric has grown by more than the amount within the window.
    Grows {
        window: Duration,
        amount: f64,
    },
    /// The counter has grown within the window, or its first sample is in the window and above zero.
    Counts {
        window: Duration,
    },
    /// The lowest value of all nodes is less than their number.
    MinBelowCount,
}

#[derive(Default)]
struct Series {
    samples: VecDeque<(Instant, f64)>,
    holds_since: Option<Instant>,
}

impl Alerts {
    pub(super) fn new(recorder: Recorder) -> Self {
        let rules: Vec<Rule> = RULES.split("- alert: ").skip(1).filter_map(Rule::parse).collect();
        for rule in &rules {
            recorder.watch(rule.metric);
        }
        Self { recorder, rules }
    }

    pub(super) fn scrape(&mut self, nodes: &[&str]) {
        for rule in &mut self.rules {
            let read = |node: &&str| Some(((*node).to_owned(), self.recorder.value(rule.metric, node)?));
            let mut values: Vec<(String, f64)> = nodes.iter().filter_map(read).collect();
            let count = values.len();
            if matches!(rule.condition, Condition::MinBelowCount) {
                let min = values.iter().map(|(_, value)| *value).reduce(f64::min);
                values = Vec::from_iter(min.map(|min| (JOB.to_owned(), min)));
            }
            for (label, series) in &mut rule.series {
                if !values.iter().any(|(scraped, _)| scraped == label) {
                    series.holds_since = None;
                }
            }
            for (label, value) in values {
                rule.series.entry(label).or_default().add(value, rule.condition, count);
            }
        }
    }

    /// Returns the alerts whose conditions hold, each with its node.
    pub(super) fn pending(&self) -> Vec<(&str, &str)> {
        self.holding_for(|_| Duration::ZERO)
    }

    pub(super) fn firing(&self) -> Vec<(&str, &str)> {
        self.holding_for(|rule| rule.delay)
    }

    /// Returns the alerts whose conditions have held without a gap for this long.
    pub(super) fn pending_for(&self, duration: Duration) -> Vec<(&str, &str)> {
        self.holding_for(|_| duration)
    }

    fn holding_for(&self, duration: impl Fn(&Rule) -> Duration) -> Vec<(&str, &str)> {
        let mut alerts = Vec::new();
        for rule in &self.rules {
            for (node, series) in &rule.series {
                if series.holds_since.is_some_and(|since| since.elapsed() >= duration(rule)) {
                    alerts.push((rule.name, node.as_str()));
                }
            }
        }
        alerts
    }
}

impl Rule {
    /// Returns `None` for a rule on the program `crdt-host`, or on the expiry of certificates. Those of a secret never expire.
    fn parse(text: &'static str) -> Option<Self> {
        let field = |key: &str| text.lines().find_map(|line| line.trim().strip_prefix(key));
        let expression = field("expr: ").unwrap();
        if !expression.contains("crdt_sync_") || expression.contains("time()") {
            return None;
        }
        let (metric, mut condition) = parse_expression(expression).expect(expression);
        if let Some(alternative) = field("or ") {
            condition = parse_first_sample(alternative, metric, condition).expect(alternative);
        }
        Some(Self {
            name: text.lines().next().unwrap(),
            metric,
            condition,
            delay: field("for: ").map_or(Duration::ZERO, parse_duration),
            series: BTreeMap::new(),
        })
    }
}

impl Series {
    fn add(&mut self, value: f64, condition: Condition, nodes: usize) {
        let holds = match condition {
            Condition::Equals(other) => value == other,
            Condition::Exceeds(limit) => value > limit,
            Condition::MinBelowCount => value < nodes as f64,
            Condition::Grows { window, amount } => {
                self.samples.push_back((Instant::now(), value));
                self.samples.retain(|(time, _)| time.elapsed() <= window);
                value - self.samples[0].1 > amount
            }
            Condition::Counts { window } => {
                self.samples.push_back((Instant::now(), value));
                // The last sample before the window stays.
                while self.samples.get(1).is_some_and(|(time, _)| time.elapsed() >= window) {
                    self.samples.pop_front();
                }
                let (time, oldest) = self.samples[0];
                let before = if time.elapsed() >= window { oldest } else { 0.0 };
                value > 0.0 && value != before
            }
        };
        self.holds_since = holds.then(|| self.holds_since.unwrap_or_else(Instant::now));
    }
}

fn parse_expression(expression: &str) -> Option<(&str, Condition)> {
    if let Some(rest) = expression.strip_prefix("min by (job) (") {
        let (metric, counted) = rest
            .strip_suffix("))")?
            .split_once(") < count by (job) (count by (job, node, exported_node) (")?;
        return (metric == counted).then_some((metric, Condition::MinBelowCount));
    }
    let (left, rest) = expression.split_once(' ')?;
    let (operator, right) = rest.split_once(' ')?;
    if let Some(range) = left.strip_prefix("increase(").or_else(|| left.strip_prefix("delta(")) {
        let (metric, window) = range.strip_suffix("])")?.split_once('[')?;
        let condition = Condition::Grows { window: parse_duration(window), amount: right.parse().ok()? };
        return (operator == ">").then_some((metric, condition));
    }
    let condition = match (operator, right) {
        ("==", number) => Condition::Equals(number.parse().ok()?),
        (">", number) => Condition::Exceeds(number.parse().ok()?),
        _ => return None,
    };
    Some((left, condition))
}

/// Parses the second line of a rule with `increase`, which must have the same metric and window as the first one.
fn parse_first_sample(expression: &str, metric: &str, first_line: Condition) -> Option<Condition> {
    let start = format!("({metric} > 0 unless {metric} == last_over_time({metric}[1d] offset ");
    let offset = parse_duration(expression.strip_prefix(&start)?.strip_suffix("))")?);
    match first_line {
        Condition::Grows { window, amount: 0.0 } if window == offset => Some(Condition::Counts { window }),
        _ => None,
    }
}

fn parse_duration(text: &str) -> Duration {
    let (number, unit) = text.split_at(text.len() - 1);
    let seconds = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3600,
        _ => unreachable!("unknown unit in {text}"),
    };
    Duration::from_secs(seconds * number.parse::<u64>().unwrap())
}
