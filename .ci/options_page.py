"""Writes docs/reference/options.md from the help of a built `crdt-host`, whose option table is the only source."""

import argparse
import difflib
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PAGE = "docs/reference/options.md"
WRITE = "python3 .ci/options_page.py target/debug/crdt-host"

INTRODUCTION = f"""# Options of crdt-host

This page has the text of `crdt-host --help-all`, and the help of each command. To change it, edit
`crdt-host/src/cli/options.rs` or `crdt-host/src/cli/commands.rs`, build the program, and run
`{WRITE}`."""

# The help pads the first column of a row to this width. A longer one is followed by a single space.
OPTION_WIDTH = 29
USAGE_WIDTH = len("crdt-host ") + 34
# The page shows options, JSON, and words with a character of Markdown as code.
CODE = re.compile(r"""(`[^`]*`|\{"[^}]*\}|(?<![\w-])--[a-z][a-z*-]*|[\w/{}~-]*[*_~][\w/*]*(?:\.\w+)*)""")

Row = tuple[str, str]


@dataclass
class Help:
    """The parts of one help text."""

    usages: list[Row]
    details: list[str]
    topics: dict[str, list[Row]]
    closing: str


def columns(line: str, width: int) -> Row:
    row = line.removeprefix("  ")
    end = row.index(" ", width)
    return row[:end].strip(), row[end:].strip()


def read_help(program: Path, *command: str) -> Help:
    text = subprocess.check_output([program, *command, "--help-all"], text=True)
    *blocks, closing = text.strip().split("\n\n")
    parts = Help([], [], {}, closing)
    for block in blocks:
        heading, *rows = block.splitlines()
        if rows and all(row.startswith("  crdt-host ") for row in rows):
            parts.usages += [columns(row, USAGE_WIDTH) for row in rows]
        elif rows and all(row.startswith("  --") for row in rows):
            parts.topics[heading.removesuffix(":")] = [columns(row, OPTION_WIDTH) for row in rows]
        elif any(row.startswith(" ") for row in rows):
            raise ValueError(f"cannot read this part of the help:\n{block}")
        else:
            parts.details.append(block)
    if not parts.usages:
        raise ValueError(f"the help has no usage:\n{text}")
    return parts


def prose(text: str) -> str:
    return CODE.sub(lambda word: "`" + word[0].strip("`") + "`", text)


def table(heading: str, rows: list[Row]) -> str:
    cells = [(f"`{name}`", prose(meaning)) for name, meaning in rows]
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in cells]
    return "\n".join([f"| {heading} | meaning |", "|---|---|", *lines])


def blocks_of_options(options: list[Row], remote: list[Row]) -> Iterator[str]:
    if set(remote) <= set(options):
        yield "The command takes the options that [reach a running host](#reaching-a-running-host)."
        options = [option for option in options if option not in remote]
    if options:
        yield table("option", options)


def blocks_of_page(program: Path) -> Iterator[str]:
    host = read_help(program)
    _title, *details = host.details
    yield INTRODUCTION
    yield from map(prose, [host.closing, *details])
    yield "## Running a host"
    yield table("command", host.usages[:1])
    for topic, options in host.topics.items():
        yield f"### {prose(topic)}"
        yield table("option", options)
    # Most commands call a running host, and `status` has only the options for that.
    remote = read_help(program, "status").topics["Options"]
    yield "## Reaching a running host"
    yield table("option", remote)
    yield "## Commands"
    for names in dict.fromkeys(usage.split()[1] for usage, _ in host.usages[1:]):
        command = read_help(program, names.split("|")[0])
        yield f"### {names.replace('|', ', ')}"
        yield table("command", command.usages)
        yield from map(prose, command.details)
        if command.topics == host.topics:
            yield "The command takes the options of [a host](#running-a-host)."
        else:
            yield from blocks_of_options(command.topics.get("Options", []), remote)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of crdt-host")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if the page differs")
    arguments = parser.parse_args()
    try:
        wanted = "\n\n".join(blocks_of_page(arguments.program.resolve())) + "\n"
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"no page from {arguments.program}: {error}")
    page = ROOT / PAGE
    if not arguments.check:
        page.write_text(wanted, encoding="utf-8")
        return
    present = page.read_text(encoding="utf-8")
    if present != wanted:
        changes = difflib.unified_diff(present.splitlines(), wanted.splitlines(), PAGE, "the help", n=0, lineterm="")
        sys.exit("\n".join([*changes, f"{PAGE} is out of date; run: {WRITE}"]))


if __name__ == "__main__":
    main()
