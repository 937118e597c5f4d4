"""Measures the share of mutants that the tests of a library catch, in the committed code.

cargo-mutants generates the mutants. The sample has those with the lowest hashes of the seed and their names, among the
ones that compile. All of them are built once, with a switch each. A mutant then runs with each test of its library that
reaches its switch, except doctests and the longest simulations. A failure counts only if it repeats. An interrupted run
continues from target/mutants.
"""

import argparse
import hashlib
import json
import os
import re
import shelve
import shutil
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import suite
import switches
from suite import Baseline, Outcome
from switches import Mutant

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / "target/mutants"
TREE = WORK / "tree"
# These simulations would make each missed mutant take three times as long. The layering tests reject the switches.
SKIPPED_TESTS = re.compile(r"sim::(overload|liveness|promises::(catch_up|.*random))|layering::")
FILES = {
    # The five basic types, the causal context and the merge.
    "crdt-core": [
        "counter/{grow,pn,of_runs,runs,records,sums,overflow_tree,order}.rs",
        "{register/lww,register/stamped,view/place,set/or,set/or/undo,map/lww}.rs",
        "clock/{context,context/sharing,intervals,bits,packed}.rs",
        "doc/{merge,delta,index,cache}.rs",
        "doc/merge/*.rs",
    ],
    "crdt-sync": [
        # Stability
        "proto/{membership/stability,machine/stability/mod}.rs",
        # Escrow takeover
        "proto/escrow/{takeover,stranded,clones}.rs",
        "store/inherit.rs",
        # Causal order
        "proto/machine/replication/causal_order/*.rs",
        "proto/{peer/intake,peer/push,state/applied}.rs",
        # State transfer
        "proto/machine/replication/state_transfer/{mod,donor,receiver}.rs",
        "proto/{state/transfers,transfer/sender,transfer/receiver}.rs",
        # Persistence
        "proto/machine/storage/{mod,batches,recovery}.rs",
        "proto/{persist/mod,persist/snapshot}.rs",
        "{net,host/net}/tasks/persist/*.rs",
        "store/{journal,redb}.rs",
        # Recovery
        "proto/{state/recover,persist/header}.rs",
        "store/{journal/encoding,backup/restore}.rs",
        # Shutdown
        "proto/{machine/membership/shutdown,drain}.rs",
        "host/{proto/tasks/drain,net/tasks/shutdown}.rs",
        "net/tasks/shutdown/{mod,flush,survivors}.rs",
    ],
}


def unpack(commit: str) -> None:
    """Copies a commit to `TREE`. With the times of the archive, Cargo would reuse the build of another commit."""
    shutil.rmtree(TREE, ignore_errors=True)
    TREE.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    subprocess.run(["tar", "-x", "--touch", "-C", TREE], input=archive, check=True)
    with (TREE / switches.RUNTIME_FILE).open("a", encoding="utf-8") as file:
        file.write(switches.RUNTIME)


def plant(sources: dict[str, bytes], mutants: list[Mutant]) -> dict[Mutant, range]:
    """Writes the sources with the switches of these mutants. Returns the bytes of each switch."""
    spans: dict[Mutant, range] = {}
    for file, source in sources.items():
        text, planted = switches.insert(source, (mutant for mutant in mutants if mutant.file == file))
        spans |= planted
        if (TREE / file).read_bytes() != text:
            (TREE / file).write_bytes(text)
    return spans


def rejected_mutants(package: str, spans: dict[Mutant, range]) -> set[Mutant]:
    """Returns mutants that do not compile. The compiler may report further ones once these are gone."""
    command = ["cargo", "check", "--locked", "--quiet", "--message-format=json", f"--package={package}"]
    done = subprocess.run(command, cwd=TREE, stdout=subprocess.PIPE, check=False)
    messages = [json.loads(line).get("message") for line in done.stdout.splitlines()]
    errors = [message for message in messages if message and message["level"] == "error" and message["spans"]]
    if not errors:
        done.check_returncode()
    return {switches.rejected(error, spans) for error in errors}


def draw(package: str, population: list[Mutant], seed: str, count: int) -> list[Mutant]:
    """Returns the sample, and leaves its switches in `TREE`."""
    sources = {mutant.file: (TREE / mutant.file).read_bytes() for mutant in population}
    ranked = sorted(population, key=lambda mutant: hashlib.sha256(f"{seed} {mutant.name}".encode()).digest())
    # With spare mutants, a few checks are enough.
    candidates, spare = ranked[: 2 * count], ranked[2 * count :]
    while True:
        spans = plant(sources, candidates)
        unviable = rejected_mutants(package, spans) | (set(candidates) - set(spans))
        if not unviable:
            break
        candidates = [mutant for mutant in candidates if mutant not in unviable]
        while spare and len(candidates) < count:
            candidates.append(spare.pop(0))
    sample = candidates[:count]
    plant(sources, sample)
    left_out = ranked.index(sample[-1]) + 1 - len(sample)
    print(f"{package}: drew {len(sample)} of {len(ranked)} mutants; {left_out} more did not compile", flush=True)
    return sample


def prepare(commit: str, seed: str, count: int, packages: list[str]) -> list[Mutant]:
    unpack(commit)
    files = [f"{package}/src/{file}" for package in packages for file in FILES[package]]
    mutants = list(switches.generate(TREE, files))
    populations = {package: [mutant for mutant in mutants if mutant.package == package] for package in packages}
    return [mutant for package in packages for mutant in draw(package, populations[package], seed, count)]


def measure_baselines(packages: list[str]) -> list[Baseline]:
    tests = [test for test in suite.build(TREE, packages) if not SKIPPED_TESTS.match(test.name)]
    with ThreadPoolExecutor(suite.WORKERS) as pool:
        return list(pool.map(suite.baseline, tests))


def judge(mutant: Mutant, baselines: list[Baseline]) -> tuple[Outcome, str]:
    """Returns the outcome, and a line that describes it."""
    usable = [base for base in baselines if base.test.package == mutant.package and base.outcome is Outcome.PASSED]
    reaching = [base for base in usable if mutant.number in base.reached]
    outcome, test = suite.judge(mutant.number, reaching)
    detail = test.name if test else f"{len(reaching)} tests reach it"
    return outcome, f"{outcome.value:7} MUTANT={mutant.number} {mutant.name} ({detail})"


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="mutants.sh", description=__doc__)
    parser.add_argument("packages", nargs="*", metavar="PACKAGE", help=f"{' or '.join(FILES)}; default both")
    parser.add_argument("--commit", default="HEAD", help="the code and the tests to measure; default HEAD")
    parser.add_argument("--seed", default="1", help="default 1")
    parser.add_argument("--count", type=int, default=60, help="mutants per package; default 60")
    options = parser.parse_args()
    if unknown := set(options.packages) - set(FILES):
        parser.error(f"there is no package {min(unknown)!r}; choose from {', '.join(FILES)}")
    if options.count < 1:
        parser.error("--count must be at least 1")
    command = ["git", "rev-parse", "--verify", "--quiet", "--end-of-options", f"{options.commit}^{{commit}}"]
    commit = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
    if not commit:
        parser.error(f"this clone has no commit {options.commit!r}")
    options.commit = commit
    options.packages = sorted(set(options.packages or FILES))
    return options


def main() -> None:
    options = parse_options()
    os.environ["CARGO_TARGET_DIR"] = str(WORK / "build")
    WORK.mkdir(parents=True, exist_ok=True)
    with shelve.open(str(WORK / "progress")) as progress:
        if progress.get("options") != options:
            progress.clear()
            progress["sample"] = prepare(options.commit, options.seed, options.count, options.packages)
            progress["options"] = options
        if "baselines" not in progress:
            progress["baselines"] = measure_baselines(options.packages)
        baselines: list[Baseline] = progress["baselines"]
        for base in baselines:
            if base.outcome is not Outcome.PASSED:
                print(f"left out, because it fails without a mutant: {base.test.name}")
        counts: Counter[tuple[str, Outcome]] = Counter()
        for mutant in progress["sample"]:
            if mutant.name not in progress:
                progress[mutant.name] = judge(mutant, baselines)
            outcome, line = progress[mutant.name]
            counts[mutant.package, outcome] += 1
            print(line, flush=True)
    for package in options.packages:
        print(f"{package}: {', '.join(f'{counts[package, outcome]} {outcome.value}' for outcome in Outcome)}")


if __name__ == "__main__":
    main()
