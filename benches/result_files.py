"""Stores the Markdown tables that a benchmark prints as CSV in benches/results. Pipe the benchmark into this script."""

import argparse
import csv
import datetime
import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
FOLDER = ROOT / "benches/results"

# The first line is the header.
Table = list[list[str]]


def provenance() -> str:
    """Returns the version, the machine and the date of a measurement that has just ended."""
    version = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(encoding="utf-8"), re.M)[0]
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text(encoding="utf-8"))
    model = re.sub(r"\((R|TM)\)| Processor| CPU", "", models[0]) if models else "unknown processor"
    today = datetime.datetime.now(datetime.timezone.utc).date()
    return f"Version {version}, {os.cpu_count()} cores of an {model}, {today}"


def tables(markdown: str) -> list[tuple[str, Table]]:
    """Returns each table with the last heading above it. The cells lose their bold marks."""
    found = []
    heading = ""
    for title, block in re.findall(r"^#+ (.*)|((?:^\|.*\n?)+)", markdown, re.M):
        if title:
            heading = title
            continue
        head, _alignment, *rows = ([cell.strip(" *") for cell in line.split("|")[1:-1]] for line in block.splitlines())
        found.append((heading, [head, *rows]))
    return found


def write(name: str, table: Table, measured: str) -> None:
    """Replaces a CSV file. Its last column has the provenance, so that a copied row keeps it."""
    head, *rows = table
    with (FOLDER / f"{name}.csv").open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow([head[0] or "row", *head[1:], "measured"])
        writer.writerows([*row, measured] for row in rows)


def read(name: str) -> Table:
    """Returns a stored table without its provenance."""
    with (FOLDER / f"{name}.csv").open(encoding="utf-8", newline="") as file:
        return [row[:-1] for row in csv.reader(file)]


def stacked(types: list[tuple[str, Table]]) -> Table:
    """Combines tables with the same columns, one for each data type."""
    head = ["type", "entries or writers", *types[0][1][0][1:]]
    return [head, *([name, *row] for name, table in types for row in table[1:])]


def side_by_side(parts: list[Table]) -> Table:
    """Combines tables with different columns, by the labels of their rows."""
    labels = dict.fromkeys(row[0] for part in parts for row in part[1:])
    combined = [["row"], *([label] for label in labels)]
    for head, *rows in parts:
        cells = {row[0]: row[1:] for row in rows}
        combined[0] += head[1:]
        for line in combined[1:]:
            line += cells.get(line[0], [""] * len(head[1:]))
    return combined


def convert(name: str, markdown: str) -> dict[str, Table]:
    """Returns the tables of a benchmark's output, by the names of their files."""
    found = tables(markdown)
    if not found:
        raise ValueError("the input has no table")
    if name != "operations":
        return {name: side_by_side([table for _, table in found])}
    *types, (heading, nodes) = found
    if not types or heading != "Nodes":
        raise ValueError("the input is not the output of `operations`")
    return {name: stacked(types), "operations-nodes": nodes}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", choices=["operations", "fleets", "links"], help="the results to replace")
    name = parser.parse_args().name
    markdown = sys.stdin.read()
    print(markdown, end="")
    try:
        files = convert(name, markdown)
    except ValueError as error:
        sys.exit(f"result_files: wrote nothing, because {error}")
    for file, table in files.items():
        write(file, table, provenance())


if __name__ == "__main__":
    main()
