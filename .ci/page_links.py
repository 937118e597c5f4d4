"""Checks that each relative link in the Markdown files leads to a file, and to a heading if it names one.

If the text of a link to a Rust file is a name in backquotes, the file must have or define that name. So a page cannot
keep a function that was renamed or moved.
"""

import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
INDEX = ROOT / "docs/README.md"


def prose(page: Path) -> str:
    """Returns the text of a page without its code blocks."""
    return re.sub(r"^ *```.*?^ *```", "", page.read_text(encoding="utf-8"), flags=re.M | re.S)


def anchors(page: Path) -> Iterator[str]:
    """Yields the anchors that GitHub makes of the headings. A repeated heading gets a number."""
    seen: Counter[str] = Counter()
    for heading in re.findall(r"^#+ (.*)", prose(page), re.M):
        anchor = re.sub(r"[^\w -]", "", heading.strip().lower()).replace(" ", "-")
        yield f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
        seen[anchor] += 1


def links(page: Path) -> Iterator[tuple[Path, str]]:
    """Yields the file and the anchor of each link into the repository."""
    for link in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        if not re.match(r"[a-z]+:", link):
            path, _, anchor = link.partition("#")
            yield (page.parent / path).resolve() if path else page, anchor


def rust_names(page: Path) -> Iterator[tuple[Path, str]]:
    """Yields the file and each part of the name for links such as [`Doc::merge`](merge.rs)."""
    for name, path in re.findall(r"\[`([\w:]+)`\]\(([^):\s]+\.rs)\)", prose(page)):
        for part in name.split("::"):
            yield (page.parent / path).resolve(), part


def defines(source: Path, name: str) -> bool:
    """Returns whether a Rust file has an item, a public field or an `impl` block of this name outside its tests."""
    code = re.sub(r"//.*", "", source.read_text(encoding="utf-8")).partition("\nmod tests {")[0]
    item = rf"\b(fn|struct|enum|trait|type|const) {name}\b"
    return re.search(rf"{item}|\bpub {name}:|^impl(<.*>)? {name}\b", code, re.M) is not None


def faults(pages: list[Path]) -> Iterator[str]:
    for page in pages:
        for target, anchor in links(page):
            if not target.exists():
                yield f"{page}: {target} does not exist"
            elif anchor and target.suffix == ".md" and anchor not in anchors(target):
                yield f"{page}: {target} has no heading #{anchor}"
        for source, name in rust_names(page):
            if source.exists() and name != source.stem and not defines(source, name):
                yield f"{page}: {source} does not define `{name}`"
    listed = {INDEX, *(target for target, _ in links(INDEX))}
    for page in pages:
        if INDEX.parent in page.parents and page not in listed:
            yield f"{INDEX} does not list {page}"


def main() -> None:
    names = subprocess.check_output(["git", "ls-files", "-z", "*.md"], cwd=ROOT, text=True).split("\0")
    found = list(faults([ROOT / name for name in names if name]))
    if found:
        sys.exit("\n".join(found).replace(f"{ROOT}/", ""))


if __name__ == "__main__":
    main()
