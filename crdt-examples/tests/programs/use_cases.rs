//! Checks `crdt-sync/tests/USE-CASES.md`: every test, example and guide that it names exists.

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// The anchor that Markdown makes of a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase();
    let kept = kept.chars().filter(|char| char.is_alphanumeric() || " -_".contains(*char));
    kept.map(|char| if char == ' ' { '-' } else { char }).collect()
}

/// Checks that the test or example `name` exists in the linked source file.
fn check_code(file: &Path, name: &str) -> Result<(), String> {
    let is_file = file.file_stem().is_some_and(|stem| stem == name);
    if is_file || read(file)?.contains(&format!("fn {name}(")) {
        Ok(())
    } else {
        Err(format!("{} has no test {name}", file.display()))
    }
}

/// Checks that the target of a link exists: `page.md` or `page.md#heading`.
fn check_link(from: &Path, link: &str) -> Result<(), String> {
    let (page, heading) = link.split_once('#').unwrap_or((link, ""));
    let page = if page.is_empty() { from.to_owned() } else { from.with_file_name(page) };
    if heading.is_empty() {
        return if page.exists() { Ok(()) } else { Err(format!("{} does not exist", page.display())) };
    }
    let text = read(&page)?;
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    if headings.any(|line| anchor(line.trim_start_matches('#')) == heading) {
        Ok(())
    } else {
        Err(format!("{} has no heading {heading}", page.display()))
    }
}

/// Label and target of each link to a file of this repository.
fn links(text: &str) -> Vec<(&str, &str)> {
    let parts: Vec<&str> = text.split("](").collect();
    let pairs = parts.windows(2).map(|pair| {
        let label = pair[0].rsplit('[').next().unwrap_or_default();
        let target = pair[1].split(')').next().unwrap_or_default();
        (label, target)
    });
    pairs.filter(|(_, target)| !target.contains("://")).collect()
}

#[test]
fn every_use_case_names_something_that_exists() {
    let page = root().join("crdt-sync/tests/USE-CASES.md");
    let text = read(&page).unwrap();
    let mut rows = 0;
    let mut errors = Vec::new();
    for line in text.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| need")) {
        let evidence = line.split('|').nth(2).unwrap_or_default();
        let links = links(evidence);
        if links.is_empty() {
            errors.push(format!("nothing shows: {line}"));
        }
        for (label, target) in links {
            errors.extend(check_link(&page, target).err());
            if target.ends_with(".rs") {
                errors.extend(check_code(&page.with_file_name(target), label.trim_matches('`')).err());
            }
        }
        rows += 1;
    }
    assert_eq!(errors, Vec::<String>::new());
    assert!(rows >= 80, "{rows} lines; the page has one for each need");
}
