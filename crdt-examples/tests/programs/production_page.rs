//! Checks that `docs/start/production.md` quotes tested code. A line `// …` in a block stands for omitted code.

const PAGE: &str = include_str!("../../../docs/start/production.md");
const MANIFEST: &str = include_str!("../../servers/kubernetes/shop.yaml");
/// The reference service, and the documentation test of `Node::back_up`.
const RUST_SOURCES: [&str; 3] = [
    include_str!("../../servers/src/shop/main.rs"),
    include_str!("../../servers/src/shop/document.rs"),
    include_str!("../../../crdt-sync/src/net/api/backup.rs"),
];

/// Returns the lines of a text without their indentation and this comment marker.
fn bare_lines<'a>(text: &'a str, marker: &str) -> Vec<&'a str> {
    text.lines().map(|line| line.trim().trim_start_matches(marker).trim()).collect()
}

/// Returns the page's quotations in this language. Each consists of consecutive lines.
fn quotations(language: &str) -> Vec<Vec<&'static str>> {
    let mut quotations = Vec::new();
    for block in PAGE.split("```").skip(1).step_by(2) {
        let lines: Vec<&str> = block.lines().map(str::trim).collect();
        assert!(["rust", "sh"].contains(&lines[0]), "no test checks this block: {block}");
        if lines[0] == language {
            quotations.extend(lines[1..].split(|line| *line == "// …").map(<[_]>::to_vec));
        }
    }
    assert!(!quotations.is_empty(), "the page has no {language} block");
    quotations
}

fn contains(source: &[&str], quotation: &[&str]) -> bool {
    source.windows(quotation.len()).any(|lines| lines == quotation)
}

#[test]
fn the_rust_code_occurs_in_the_service_or_the_backup_example() {
    let sources = RUST_SOURCES.map(|source| bare_lines(source, "///"));
    for quotation in quotations("rust") {
        let is_found = sources.iter().any(|source| contains(source, &quotation));
        assert!(is_found, "no source has these lines:\n{}", quotation.join("\n"));
    }
}

#[test]
fn the_commands_occur_in_the_manifest() {
    let manifest = bare_lines(MANIFEST, "#");
    for quotation in quotations("sh") {
        assert!(contains(&manifest, &quotation), "the manifest lacks these lines:\n{}", quotation.join("\n"));
    }
}
