//! The figures and their table.

use std::fmt::Write;

use serde::{Deserialize, Serialize};

/// A measured value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Figure {
    /// The description.
    pub what: String,
    /// The value in this unit.
    pub value: f64,
    /// The unit.
    pub unit: String,
    /// The aim. It is `None` if the figure only explains another one.
    pub aim: Option<Aim>,
}

/// A limit that the figure should meet.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aim {
    /// The value is at most this.
    AtMost(f64),
    /// The value is at least this.
    AtLeast(f64),
}

impl Figure {
    /// A figure without an aim.
    pub fn new(what: impl Into<String>, value: f64, unit: &str) -> Self {
        Self { what: what.into(), value, unit: unit.to_owned(), aim: None }
    }

    /// Sets the highest good value.
    #[must_use]
    pub fn at_most(mut self, most: f64) -> Self {
        self.aim = Some(Aim::AtMost(most));
        self
    }

    /// Sets the lowest good value.
    #[must_use]
    pub fn at_least(mut self, least: f64) -> Self {
        self.aim = Some(Aim::AtLeast(least));
        self
    }

    fn is_met(&self) -> Option<bool> {
        Some(match self.aim? {
            Aim::AtMost(most) => self.value <= most,
            Aim::AtLeast(least) => self.value >= least,
        })
    }
}

/// Returns the figures as a table in Markdown.
#[must_use]
pub fn table(figures: &[Figure]) -> String {
    let mut table = String::from("| | measured | unit | aim | met |\n|:---|---:|:---|---:|:---|\n");
    for figure in figures {
        let aim = match figure.aim {
            Some(Aim::AtMost(most)) => format!("≤ {}", number(most)),
            Some(Aim::AtLeast(least)) => format!("≥ {}", number(least)),
            None => String::new(),
        };
        let met = figure.is_met().map_or("", |met| if met { "yes" } else { "**no**" });
        let Figure { what, value, unit, .. } = figure;
        // Writing to a string cannot fail.
        let _ = writeln!(table, "| {what} | {} | {unit} | {aim} | {met} |", number(*value));
    }
    table
}

/// Formats a number with three significant digits, or with all digits before the point.
fn number(value: f64) -> String {
    let digits = match value.abs() {
        0.0 => 0,
        small if small < 10.0 => 2,
        medium if medium < 100.0 => 1,
        _ => 0,
    };
    format!("{value:.digits$}")
}
