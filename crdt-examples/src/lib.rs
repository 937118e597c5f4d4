//! Shared code of the programs in this package: their document, one-line errors, and nodes that write without
//! a pause while a test causes failures.

pub mod cli;
pub mod faults;
pub mod process;
pub mod shop;

#[doc(hidden)]
pub use faults::writer as scribe;

/// The pages under `docs/`, and two READMEs: their code blocks are documentation tests.
#[cfg(doctest)]
mod pages {
    macro_rules! pages {
        ($($name:ident: $file:literal,)*) => {
            $(#[doc = include_str!(concat!("../../docs/", $file))] struct $name;)*
        };
    }

    pages! {
        ChoosingAType: "choosing-a-type.md",
        WithoutANetwork: "without-a-network.md",
        Http: "http.md",
        RunningACluster: "running-a-cluster.md",
        Operating: "operating.md",
        Upgrading: "upgrading.md",
        Troubleshooting: "troubleshooting.md",
        LimitsAndSizing: "limits-and-sizing.md",
        Glossary: "glossary.md",
        Promises: "promises.md",
        Consensus: "consensus.md",
        Money: "money.md",
        ComingFrom: "coming-from.md",
        UseCases: "use-cases.md",
        Readme: "../README.md",
        CoreReadme: "../crdt-core/README.md",
    }
}
