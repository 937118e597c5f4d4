//! Checks that `docs/start/production.md` quotes tested code. A line `// …` in a block stands for omitted code.

const PAGE: &str = include_str!("../../../docs/start/production.md");
const MANIFEST: &str = include_str!("../../servers/kubernetes/shop.yaml");
const SERVICE: [&str; 6] = [
    include_str!("../../servers/src/shop/main.rs"),
    include_str!("../../servers/src/shop/admin.rs"),
    include_str!("../../servers/src/shop/backups.rs"),
    include_str!("../../servers/src/shop/document.rs"),
    include_str!("../../servers/src/shop/http.rs"),
    include_str!("../../servers/src/shop/settings.rs"),
];
const SERVICE_PACKAGE: &str = include_str!("../../servers/Cargo.toml");
/// Has the documentation test of `Node::back_up`.
const BACKUP: &str = include_str!("../../../crdt-sync/src/net/api/backup.rs");

/// Returns the lines of a text without their indentation and this comment marker.
fn bare_lines<'a>(text: &'a str, marker: &str) -> Vec<&'a str> {
    text.lines().map(|line| line.trim().trim_start_matches(marker).trim()).collect()
}

/// Returns the page's quotations in this language. Each consists of consecutive lines.
fn quotations(language: &str) -> Vec<Vec<&'static str>> {
    let mut quotations = Vec::new();
    for block in PAGE.split("```").skip(1).step_by(2) {
        let lines: Vec<&str> = block.lines().map(str::trim).collect();
        assert!(["rust", "sh", "toml"].contains(&lines[0]), "no test checks this block: {block}");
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
    let sources = Vec::from_iter(SERVICE.into_iter().chain([BACKUP]).map(|source| bare_lines(source, "///")));
    for quotation in quotations("rust") {
        let is_found = sources.iter().any(|source| contains(source, &quotation));
        assert!(is_found, "no source has these lines:\n{}", quotation.join("\n"));
    }
}

#[test]
fn the_commands_occur_in_the_manifest() {
    let manifest = bare_lines(MANIFEST, "#");
    // The service's own tests run the first block, which starts a local cluster.
    let quotations = quotations("sh");
    assert!(quotations[0].iter().any(|line| line.contains("cargo run --bin shop-service")));
    for quotation in &quotations[1..] {
        assert!(contains(&manifest, quotation), "the manifest lacks these lines:\n{}", quotation.join("\n"));
    }
}

#[test]
fn the_dependencies_are_the_crates_that_the_service_imports() {
    let code = SERVICE.concat();
    let path_starts: Vec<&str> = code
        .split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':')
        .filter_map(|path| Some(path.split_once("::")?.0))
        .collect();
    let package = SERVICE_PACKAGE.lines().skip_while(|line| *line != "[dependencies]");
    let package = package.take_while(|line| !line.is_empty());
    let mut imported = keys(package);
    imported.retain(|name| path_starts.contains(&name.replace('-', "_").as_str()));
    assert_eq!(keys(quotations("toml").concat()), imported);
}

fn keys<'a>(toml_lines: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    toml_lines.into_iter().filter_map(|line| Some(line.split_once(" = ")?.0)).collect()
}
