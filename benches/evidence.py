"""Runs the comparisons with other programs on Linux, and prints each ratio beside the published one."""

import argparse
import json
import math
import os
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from xml.sax.saxutils import escape

import result_files

ROOT = Path(__file__).resolve().parents[1]
PAGES = [ROOT / "benches/RESULTS.md", *sorted((ROOT / "benches/results").glob("*.md"))]
HOST = "target/release-lto/crdt-host"
BUILD_HOST = "cargo build --profile release-lto --locked -p crdt-host"
INSTALL_WEB = "npm install --prefix benches/web --no-audit --no-fund"
BUILD_PAGES = ["bash crdt-web/build.sh", INSTALL_WEB]
TOOLS = ROOT / "target/evidence"
ENGINES = "benches/engines/target/release/crdt-engines"
BUILD_RIVALS = "cargo build --release --locked --manifest-path benches/engines/Cargo.toml"
# In one build with automerge, our side would get another compressor than a user's program.
BUILD_ENGINES = [f"{BUILD_RIVALS} -p crdt-engines-ours", BUILD_RIVALS]
# iroh looks for a default route at its start. With loopback alone, it cannot reach any other machine.
LOOPBACK_ONLY = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


@dataclass(frozen=True)
class Tool:
    """A program that a comparison needs."""

    name: str
    check: list[str]
    package: str


REDIS = Tool("redis-server", ["redis-server", "--version"], "redis-server")
NODE = Tool("Node.js 22.13 or newer", ["node", "--eval", "require('node:sqlite')"], "nodejs>=22.13")


@dataclass(frozen=True)
class Part:
    """A comparison. Its command takes `--json FILE`."""

    builds: list[str]
    command: str
    tool: Tool | None = None
    has_quick: bool = True


PARTS = {
    "engines": Part(BUILD_ENGINES, ENGINES),
    "durable": Part(BUILD_ENGINES, f"{ENGINES} --durable"),
    "redis": Part([BUILD_HOST], f"cargo run --release --locked -p crdt-bench-servers -- --host {HOST}", REDIS),
    "pages": Part([BUILD_HOST, *BUILD_PAGES], f"node benches/web/servers.mjs --host {HOST}", NODE),
    "yjs": Part([BUILD_HOST, INSTALL_WEB], f"node benches/web/servers.mjs --yjs --host {HOST}", NODE),
    "yjs-bytes": Part([BUILD_HOST, INSTALL_WEB], f"node benches/web/yjs-bytes.mjs --host {HOST}", NODE),
    "records": Part(BUILD_PAGES, "node benches/web/records.mjs", NODE),
    "live": Part([BUILD_HOST, *BUILD_PAGES], f"node benches/web/live.mjs --host {HOST}", NODE),
    "paper": Part([], "cargo run --release --locked -p crdt-models --bin transmission --", has_quick=False),
}

# The rows that a page shows, as a pattern for the end of their labels. The default is all rows.
MAIN_ROWS = {
    "engines": "replicated writes|to two peers|for a key|median|(single writes|transactions|keys): (bytes|time)",
    "durable": "journal: (durable writes|CPU time of a write)",
    "pages": "(time|memory) of the server|median delay of a key|on all sockets",
    "yjs": "(time|memory) of the server",
    "paper": "(GCounter|GMap 100%), (tree|mesh)",
}


@dataclass(frozen=True)
class Row:
    """One measurement of all contenders."""

    row: str
    unit: str
    better: str
    ours: float
    rivals: dict[str, float]
    aim: float | None
    # The rivals that did not finish.
    lower_bounds: list[str] = field(default_factory=list)
    # The result of the simplest program that moves or stores the same data. It is no rival.
    floor: float | None = None

    @property
    def advantage(self) -> float:
        """The factor by which we are better than the best rival. Below 1, we lose."""
        if self.better == "more":
            return self.ours / max(self.rivals.values())
        return min(self.rivals.values()) / self.ours

    @property
    def floor_cells(self) -> list[str]:
        """The floor, and the factor by which our cost exceeds it."""
        if self.floor is None:
            return ["", ""]
        ratio = self.floor / self.ours if self.better == "more" else self.ours / self.floor
        return [number(self.floor), f"{number(ratio)} ×"]


def number(value: float) -> str:
    """Returns three significant digits."""
    digits = 2 - math.floor(math.log10(value)) if value > 0 else 0
    return f"{round(value, digits):,.{max(digits, 0)}f}"


def table(rows: list[Row], published: dict[str, str] | None) -> str:
    """Returns Markdown. With `published`, two more columns have the aims and the published ratios."""
    rivals = list(rows[0].rivals)
    has_floor = any(row.floor is not None for row in rows)
    head = ["", "unit", "ours", *rivals]
    head += ["floor", "cost over the floor"] if has_floor else []
    head += ["advantage"] if rivals else []
    head += ["aim", "published"] if published is not None else []
    lines = [head, [":---", ":---", *["---:"] * (len(head) - 2)]]
    for row in rows:
        values = [("> " if name in row.lower_bounds else "") + number(row.rivals[name]) for name in rivals]
        line = [row.row, row.unit, number(row.ours), *values, *(row.floor_cells if has_floor else [])]
        if rivals:
            line.append(f"**{number(row.advantage)} ×**" if row.advantage < 1 else f"{number(row.advantage)} ×")
        aim = "" if row.aim is None else f"{row.aim:.3g} ×, {'met' if row.advantage >= row.aim else '**missed**'}"
        lines.append(line if published is None else [*line, aim, published.get(row.row, "")])
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def plot(rows: list[Row]) -> str:
    """Returns an SVG with a bar for each advantage, on a logarithmic scale."""
    left, width, step = 20 + 7 * max(len(row.row) for row in rows), 420, 24
    logs = [math.log10(value) for row in rows for value in (row.advantage, 0.5, 2)]
    low, high = min(logs), max(logs)
    bottom = 10 + step * len(rows)

    def x(value: float) -> int:
        return round(left + width * (math.log10(value) - low) / (high - low))

    def text(at: int, y: int, anchor: str, content: str) -> str:
        return f'<text x="{at}" y="{y}" text-anchor="{anchor}">{escape(content)}</text>'

    shapes = ['<rect width="100%" height="100%" fill="white"/>']
    for place, row in enumerate(rows):
        y, (start, end) = 10 + step * place, sorted([x(1), x(row.advantage)])
        colour = "#2a7ab0" if row.advantage >= 1 else "#d9822b"
        shapes.append(text(left - 10, y + 15, "end", row.row))
        shapes.append(f'<rect x="{start}" y="{y + 3}" width="{end - start}" height="16" fill="{colour}"/>')
        shapes.append(text(left + width + 70, y + 15, "end", f"{number(row.advantage)} ×"))
    shapes.append(f'<path d="M{x(1)} 6V{bottom + 4}" stroke="black"/>')
    legend = "advantage over the best rival, logarithmic; the line is a tie"
    shapes.append(text(left + width + 70, bottom + 22, "end", legend))
    size = f'width="{left + width + 80}" height="{bottom + 34}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">'
    return "\n".join([head, *shapes, "</svg>\n"])


def section(name: str) -> re.Pattern[str]:
    return re.compile(rf"(?<=<!-- {name} -->\n).*?(?=<!-- /{name} -->)", re.S)


def page_of(name: str) -> Path:
    """Returns the page that has the markers of a comparison."""
    for page in PAGES:
        if section(name).search(page.read_text(encoding="utf-8")):
            return page
    sys.exit(f"evidence: no page of results has the marker <!-- {name} -->")


def published(name: str) -> dict[str, str]:
    """Returns the last ratio of each row in the CSV file."""
    return {row[0]: row[-1] for row in result_files.read(name)[1:]}


def page_text(name: str, rows: list[Row], measured: str) -> str:
    """Returns the text between the markers: the plot, the main rows, and a link to all rows."""
    folder = page_of(name).parent
    shown = [row for row in rows if re.search(f"({MAIN_ROWS.get(name, '')})$", row.row)] or rows
    text = f"\n{table(shown, None)}\n{measured}."
    if len(shown) < len(rows):
        text += f" [All {len(rows)} rows]({os.path.relpath(result_files.FOLDER / f'{name}.csv', folder)})."
    if rows[0].rivals:
        text = f"\n![The column advantage as bars]({os.path.relpath(image_of(name), folder)})\n{text}"
    return f"{text}\n\n"


def image_of(name: str) -> Path:
    return ROOT / f"docs/images/{name}.svg"


def publish(name: str, rows: list[Row], measured: str) -> None:
    page = page_of(name)
    [(_, cells)] = result_files.tables(table(rows, None))
    result_files.write(name, cells, measured)
    if rows[0].rivals:
        image_of(name).write_text(plot(rows), encoding="utf-8")
    text = page_text(name, rows, measured)
    page.write_text(section(name).sub(lambda _: text, page.read_text(encoding="utf-8")), encoding="utf-8")


def run(words: list[str]) -> None:
    print("evidence:", *words, file=sys.stderr)
    if shutil.which(words[0]) is None and not (ROOT / words[0]).exists():
        sys.exit(f"evidence: install {words[0]}")
    if subprocess.run(words, cwd=ROOT, stdout=sys.stderr, check=False).returncode != 0:
        sys.exit(f"evidence: this command failed: {' '.join(words)}")


def works(words: list[str]) -> bool:
    if shutil.which(words[0]) is None:
        return False
    return subprocess.run(words, capture_output=True, check=False).returncode == 0


def provide(tool: Tool) -> None:
    """Finds a program. If the machine lacks it and has micromamba, installs it below `target`."""
    folder = TOOLS / tool.check[0]
    if not works(tool.check):
        os.environ["PATH"] = f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}"
    if not works(tool.check) and shutil.which("micromamba"):
        run(["micromamba", "create", "--quiet", "-y", "-p", str(folder), "-c", "conda-forge", tool.package])
    if not works(tool.check):
        sys.exit(f"evidence: install {tool.name}, or name only the other parts")


def measure(part: Part, is_quick: bool, host: Path | None) -> list[Row]:
    for command in part.builds:
        if host is None or command != BUILD_HOST:
            run(command.split())
    words = [str(host.resolve()) if host and word == HOST else word for word in part.command.split()]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "rows.json"
        prefix = LOOPBACK_ONLY if words[0] == ENGINES and works([*LOOPBACK_ONLY, "true"]) else []
        size = ["--quick"] if is_quick and part.has_quick else []
        run([*prefix, *words, "--json", str(file), *size])
        return [Row(**row) for row in json.loads(file.read_text(encoding="utf-8"))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; default all")
    parser.add_argument("--host", type=Path, metavar="PROGRAM", help="measure this crdt-host instead of building one")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--quick", action="store_true", help="smaller and shorter runs, with other ratios")
    mode.add_argument("--write", action="store_true", help="replace the CSV files, tables and plots")
    options = parser.parse_args()
    names: list[str] = options.parts or list(PARTS)
    for name in names:
        if name not in PARTS:
            parser.error(f"there is no part {name!r}; choose from {', '.join(PARTS)}")
    # The commands name the programs by their usual paths.
    if "CARGO_TARGET_DIR" in os.environ:
        parser.error("unset CARGO_TARGET_DIR")
    for name in names:
        if tool := PARTS[name].tool:
            provide(tool)
    for name in names:
        rows = measure(PARTS[name], options.quick, options.host)
        print(f"\n## {name}\n\n{table(rows, published(name))}", flush=True)
        if options.write:
            publish(name, rows, result_files.provenance())


if __name__ == "__main__":
    main()
