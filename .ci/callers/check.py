"""Compiles the programs of a release with the libraries of this commit, and runs those that end by themselves.

usage: python3 .ci/callers/check.py RELEASE_SOURCES EMPTY_FOLDER

A program must pass, or fail exactly as `breaks.py` says.
"""

import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from breaks import BREAKS
from compiler import Compiler
from programs import Program, find

CHANGELOG = Path(__file__).resolve().parents[2] / "CHANGELOG.md"
RUN_SECONDS = 300
# Many programs mostly wait.
PARALLEL_RUNS = 3
# A variable selects the program, because some read their arguments, and start their own file again.
DISPATCH = """
fn main() -> std::process::ExitCode {{
    match std::env::var("RELEASED_PROGRAM").unwrap().as_str() {{
        {arms}
        other => panic!("no program {{other}}"),
    }}
}}
"""
ENTRY = "\npub fn run_main() -> std::process::ExitCode { std::process::Termination::report(main()) }\n"


@dataclass
class Check:
    compiler: Compiler
    folder: Path
    executables: dict[Program, Path] = field(default_factory=dict)
    # The compile errors of a program, or the output of its failed run.
    failures: dict[str, list[str]] = field(default_factory=dict)

    def compile_alone(self, program: Program) -> None:
        name = re.sub(r"\W", "_", program.name)
        errors = self.compiler.errors(program.root, name, "--emit=link" if program.ends else "--emit=metadata")
        if errors:
            self.failures[program.name] = errors
        elif program.ends:
            self.executables[program] = self.folder / name

    def compile_together(self, programs: list[Program]) -> None:
        """Compiles the programs as modules of one crate. An error can hide others, so it repeats without the failed."""
        modules = {f"module_{number}": program for number, program in enumerate(programs)}
        for name, program in modules.items():
            (self.folder / f"{name}.rs").write_text(program.root.read_text(encoding="utf-8") + ENTRY, encoding="utf-8")
        while errors := self.compile_modules(modules):
            for error in errors:
                module = re.search(r"(module_\d+)\.rs:", error)
                if not module:
                    sys.exit("\n".join(errors))
                self.failures.setdefault(modules[module[1]].name, []).append(error)
            modules = {name: program for name, program in modules.items() if program.name not in self.failures}
        self.executables |= {program: self.folder / "together" for program in modules.values() if program.ends}

    def compile_modules(self, modules: dict[str, Program]) -> list[str]:
        arms = "".join(f'"{it.name}" => {name}::run_main(),\n' for name, it in modules.items() if it.ends)
        root = self.folder / "together.rs"
        root.write_text("".join(f"mod {name};\n" for name in modules) + DISPATCH.format(arms=arms), encoding="utf-8")
        return self.compiler.errors(root, "together")

    def run(self, program: Program) -> None:
        with tempfile.TemporaryDirectory() as folder:
            result = subprocess.run(
                ["timeout", str(RUN_SECONDS), self.executables[program]],
                cwd=folder,
                env={**os.environ, "RELEASED_PROGRAM": program.name},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                text=True,
                check=False,
            )
        if result.returncode != 0:
            self.failures[program.name] = [f"exit code {result.returncode}: {result.stderr}"]


def upgrade_rows() -> list[str]:
    """Returns the first cell of each row of the changelog's first table."""
    table = re.search(r"(^\|.*\n)+", CHANGELOG.read_text(encoding="utf-8"), re.M)
    return [row.split("|")[1] for row in table[0].splitlines()[2:]] if table else []


def problems(failures: dict[str, list[str]]) -> list[str]:
    """Compares the failures with the listed breaks, in both directions."""
    found = []
    rows = upgrade_rows()
    for listed in BREAKS:
        if not any(listed.row in row for row in rows):
            found.append(f"the upgrade table has no row whose first cell contains '{listed.row}'")
        for name in listed.programs:
            if not any(re.search(listed.diagnostic, error) for error in failures.get(name, [])):
                found.append(f"{name} is listed, but does not fail with '{listed.diagnostic}'")
    for name, errors in failures.items():
        expected = [listed.diagnostic for listed in BREAKS if name in listed.programs]
        for error in errors:
            if not any(re.search(diagnostic, error) for diagnostic in expected):
                found.append(f"{name} fails, and .ci/callers/breaks.py does not list this:\n    {error}")
    return found


def main() -> None:
    release, folder = (Path(argument).resolve() for argument in sys.argv[1:])
    compiler = Compiler(folder, release / "crdt-examples")
    if errors := compiler.errors(release / "crdt-examples/src/lib.rs", "crdt_examples", "--crate-type=rlib"):
        sys.exit("\n".join(["the shared code of the examples does not compile:", *errors]))
    compiler.flags.append(f"--extern=crdt_examples={folder}/libcrdt_examples.rlib")

    programs = find(release, folder)
    check = Check(compiler, folder)
    check.compile_together([program for program in programs if program.is_one_file])
    for program in programs:
        if not program.is_one_file:
            check.compile_alone(program)
    with ThreadPoolExecutor(PARALLEL_RUNS) as pool:
        list(pool.map(check.run, check.executables))

    print(f"ci: {len(programs)} programs, of which {len(check.executables)} ran and {len(check.failures)} failed")
    if found := problems(check.failures):
        sys.exit("\n".join(found))


if __name__ == "__main__":
    main()
