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
        ChoosingAType: "concepts/choosing-a-type.md",
        WithoutANetwork: "rust/without-a-network.md",
        Http: "http/requests.md",
        RunningACluster: "rust/nodes.md",
        Operating: "rust/operating.md",
        Upgrading: "reference/upgrading.md",
        Troubleshooting: "reference/troubleshooting.md",
        LimitsAndSizing: "reference/limits.md",
        Glossary: "reference/glossary.md",
        Promises: "concepts/promises.md",
        Consensus: "concepts/consensus.md",
        Money: "concepts/money.md",
        ComingFrom: "concepts/coming-from.md",
        UseCases: "reference/use-cases.md",
        Readme: "../README.md",
        CoreReadme: "../crdt-core/README.md",
    }
}
