"""Puts many mutants into one copy of the sources, each behind a switch. The technique is called mutant schemata."""

import json
import subprocess
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

PARSER = Parser(Language(tree_sitter_rust.language()))
OPERATIONS = {"binary_expression", "unary_expression", "compound_assignment_expr"}
# A deleted arm or field is no expression, so the switch chooses between two copies of its parent.
PARENTS = {"MatchArm": "match_expression", "StructField": "struct_expression"}
RUNTIME_FILE = "crdt-core/src/lib.rs"
RUNTIME = """
/// Returns whether `MUTANT` selects this mutant. Records the call in the folder `MUTANTS_REACHED`, if that is set.
pub fn is_mutant(number: usize) -> bool {
    use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
    const UNKNOWN: u8 = 0;
    const OFF: u8 = 1;
    const ON: u8 = 2;
    static STATES: [AtomicU8; 1 << 16] = [const { AtomicU8::new(UNKNOWN) }; 1 << 16];
    if STATES[number].load(Relaxed) == UNKNOWN {
        let name = std::format!("{number}");
        if let Some(folder) = std::env::var_os("MUTANTS_REACHED") {
            std::fs::write(std::path::Path::new(&folder).join(&name), "").expect("the folder exists");
        }
        STATES[number].store(if std::env::var("MUTANT") == Ok(name) { ON } else { OFF }, Relaxed);
    }
    STATES[number].load(Relaxed) == ON
}
"""


@dataclass(frozen=True)
class Mutant:
    """Replaces the bytes from `start` to `end` of a file."""

    number: int
    name: str
    package: str
    file: str
    genre: str
    start: int
    end: int
    replacement: bytes


@dataclass(frozen=True)
class Switch:
    """Two insertions around the original code of a mutant."""

    mutant: Mutant
    start: int
    end: int
    before: bytes
    after: bytes


def offset(source: bytes, position: dict[str, int]) -> int:
    """Converts a line and a column of characters, both from 1, to bytes."""
    lines = source.split(b"\n")[: position["line"]]
    return sum(len(line) + 1 for line in lines[:-1]) + len(lines[-1].decode()[: position["column"] - 1].encode())


def generate(tree: Path, files: list[str]) -> Iterator[Mutant]:
    """Returns the mutants of cargo-mutants inside functions. A constant cannot have a switch."""
    packages = sorted({f"--package={Path(file).parts[0]}" for file in files})
    command = ["cargo", "mutants", "--list", "--json", *packages, *(f"--file={file}" for file in files)]
    rows: list[dict[str, Any]] = json.loads(subprocess.check_output(command, cwd=tree))
    for number, row in enumerate(rows):
        if row["function"] is not None:
            source = (tree / row["file"]).read_bytes()
            start, end = (offset(source, row["span"][side]) for side in ("start", "end"))
            replacement = row["replacement"].encode()
            yield Mutant(number, row["name"], row["package"], row["file"], row["genre"], start, end, replacement)


def expression(root: Node, mutant: Mutant) -> Node | None:
    """Returns the expression that contains the change. It has all adjacent operators, whose precedence can change."""
    node = root.descendant_for_byte_range(mutant.start, mutant.end)
    if mutant.genre in PARENTS:
        while node is not None and node.type != PARENTS[mutant.genre]:
            node = node.parent
        return node
    while node is not None and node.parent is not None and node.parent.type in OPERATIONS:
        node = node.parent
    return node if node is not None and node.is_named else None


def switch(source: bytes, root: Node, mutant: Mutant) -> Switch | None:
    owner = "crate" if mutant.package == "crdt-core" else "crdt_core"
    condition = f"if {owner}::is_mutant({mutant.number})".encode()
    if mutant.genre == "FnValue":
        early_return = b"%s { return %s; } " % (condition, mutant.replacement)
        return Switch(mutant, mutant.start, mutant.end, early_return, b"")
    node = expression(root, mutant)
    if node is None:
        return None
    rest = source[mutant.end : node.end_byte]
    if mutant.genre in PARENTS:
        rest = rest.lstrip().removeprefix(b",")
    mutated = source[node.start_byte : mutant.start] + mutant.replacement + rest
    return Switch(mutant, node.start_byte, node.end_byte, b"(%s { %s } else { " % (condition, mutated), b" })")


def insert(source: bytes, mutants: Iterable[Mutant]) -> tuple[bytes, dict[Mutant, range]]:
    """Returns a file with switches, and the bytes of each switch. A mutant that cannot have one is left out."""
    root = PARSER.parse(source).root_node
    switches = [found for mutant in mutants if (found := switch(source, root, mutant))]
    switches.sort(key=lambda found: (found.start, -found.end, found.mutant.genre != "FnValue"))
    # At the same position, an inner switch closes first and opens last.
    insertions = [(found.end, found.after, found.mutant) for found in reversed(switches)]
    insertions += [(found.start, found.before, found.mutant) for found in switches]
    result = bytearray()
    copied = 0
    spans: dict[Mutant, range] = {}
    for position, text, mutant in sorted(insertions, key=lambda insertion: insertion[0]):
        result += source[copied:position]
        copied = position
        start = spans[mutant].start if mutant in spans else len(result)
        result += text
        if text:
            spans[mutant] = range(start, len(result))
    return bytes(result + source[copied:]), spans


def rejected(message: dict[str, Any], spans: dict[Mutant, range]) -> Mutant:
    """Returns the mutant that has caused an error of the compiler: the innermost one, or else the nearest one."""
    places = [place for part in [message, *message["children"]] for place in part["spans"]]
    distances = [
        (max(span.start - place["byte_start"], place["byte_start"] - span.stop, 0), len(span), mutant.number, mutant)
        for mutant, span in spans.items()
        for place in places
        if place["file_name"] == mutant.file
    ]
    if not distances:
        raise SystemExit(f"mutants: no mutant explains this error:\n{message['rendered']}")
    return min(distances, key=lambda distance: distance[:3])[3]
