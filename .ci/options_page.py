"""Writes docs/reference/options.txt from the help of a built `crdt-host`, whose option table is the only source."""

import argparse
import difflib
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PAGE = "docs/reference/options.txt"
WRITE = "python3 .ci/options_page.py target/debug/crdt-host"


def read_help(program: Path, *command: str) -> str:
    return subprocess.check_output([program, *command, "--help-all"], encoding="utf-8").strip()


def all_help(program: Path) -> str:
    """Returns the help of the host, and then that of each command without the closing paragraph that all share."""
    host = read_help(program)
    commands = dict.fromkeys(re.findall(r"^  crdt-host ([a-z][a-z-]*)", host, re.M))
    if not commands:
        raise ValueError(f"the help lists no command:\n{host}")
    closing = host.rpartition("\n\n")[2]
    parts = [f"$ crdt-host --help-all\n\n{host}"]
    for command in commands:
        text = read_help(program, command).removesuffix(closing).rstrip()
        parts.append(f"$ crdt-host {command} --help-all\n\n{text}")
    return "\n\n\n".join(parts) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of crdt-host")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if the file differs")
    arguments = parser.parse_args()
    try:
        wanted = all_help(arguments.program.resolve())
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"no help from {arguments.program}: {error}")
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
