"""Finds the Rust programs in the sources of a release: the manual's, the rustdoc examples, and the examples."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

LIBRARIES = ["crdt-core/src", "crdt-core/derive/src", "crdt-sync/src", "crdt-web/src"]
# The programs with modules, and whether each ends by itself.
CRATES = {
    "crdt-core/examples/sqlite/src/main.rs": True,
    "crdt-examples/src/demo/main.rs": True,
    "crdt-examples/servers/src/node/main.rs": False,
    "crdt-examples/servers/src/shop/main.rs": False,
    "crdt-examples/servers/src/web/main.rs": False,
}


@dataclass(frozen=True)
class Program:
    """A program. The name of a code block is `FILE:LINE`, and that of any other program is its file."""

    name: str
    root: Path
    ends: bool
    # A program of one file can share a crate with the others, which saves most of the compile time.
    is_one_file: bool = True


def find(release: Path, folder: Path) -> list[Program]:
    """Returns all programs. The code blocks become files in `folder`."""
    programs = [Program(name, release / name, ends, is_one_file=False) for name, ends in CRATES.items()]
    for file in sorted(release.glob("crdt-examples/examples/*.rs")):
        programs.append(Program(str(file.relative_to(release)), file, ends=True))
    for file, markdown in documents(release):
        for line, tags, code in blocks(markdown):
            if tags <= {"rust", "no_run"} and (tags or file.suffix == ".rs"):
                root = folder / f"block_{len(programs)}.rs"
                root.write_text(as_program(code), encoding="utf-8")
                programs.append(Program(f"{file.relative_to(release)}:{line}", root, ends="no_run" not in tags))
    return programs


def documents(release: Path) -> Iterator[tuple[Path, str]]:
    """Yields each file with documentation tests, and its Markdown with unchanged line numbers.

    The blocks of the other pages are excerpts of the examples.
    """
    page_list = (release / "crdt-examples/src/lib.rs").read_text(encoding="utf-8")
    for name in [*re.findall(r'"(\S+\.md)"', page_list), "../crdt-sync/README.md"]:
        page = (release / "docs" / name).resolve()
        yield page, page.read_text(encoding="utf-8")
    for library in LIBRARIES:
        for file in sorted((release / library).rglob("*.rs")):
            comments = [re.match(r"\s*//[/!] ?(.*)", line) for line in file.read_text(encoding="utf-8").split("\n")]
            yield file, "\n".join(comment[1] if comment else "" for comment in comments)


def blocks(markdown: str) -> Iterator[tuple[int, set[str], str]]:
    """Yields the first line number, the tags and the code of each fenced block."""
    for block in re.finditer(r"^ *```([^\n]*)\n(.*?)^ *```", markdown, re.M | re.S):
        yield markdown.count("\n", 0, block.start()) + 1, set(re.findall(r"\w+", block[1])), block[2]


def as_program(code: str) -> str:
    """Shows the hidden lines and adds a `main`, as rustdoc does."""
    code = re.sub(r"^ *#( |$)", "", code, flags=re.M)
    if re.search(r"^(async )?fn main\(", code, re.M):
        return code
    result = " -> Result<(), impl std::fmt::Debug>" if code.rstrip().endswith("(())") else ""
    return f"fn main(){result} {{\n{code}}}\n"
