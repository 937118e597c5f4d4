"""Calls rustc with the libraries that Cargo has built for the tests of this workspace, so that none compiles again."""

import json
import os
import subprocess
from pathlib import Path

BUILD = ["test-optimised", "--locked", "--workspace", "--tests", "--no-run"]


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def workspace_flags() -> list[str]:
    """Returns the flags that provide the workspace's libraries and their direct dependencies."""
    metadata = json.loads(cargo("metadata", "--locked", "--format-version=1"))
    members = [node for node in metadata["resolve"]["nodes"] if node["id"] in metadata["workspace_members"]]
    names = {dependency["pkg"]: dependency["name"] for member in members for dependency in member["deps"]}
    libraries: dict[str, str] = {}
    flags = [f"-Ldependency={metadata['target_directory']}/debug/deps"]
    for line in cargo(*BUILD, "--quiet", "--message-format=json-render-diagnostics").splitlines():
        message = json.loads(line)
        flags += [f"-L{path}" for path in message.get("linked_paths", [])]
        for file in message.get("filenames", []):
            if file.endswith(".rlib") and message["package_id"] in names:
                libraries[names[message["package_id"]]] = file
    # The examples get the shared code of their own release.
    del libraries["crdt_examples"]
    return flags + [f"--extern={name}={file}" for name, file in libraries.items()]


class Compiler:
    """Writes its results to `folder`. `package` is the manifest directory of the examples."""

    def __init__(self, folder: Path, package: Path) -> None:
        self.flags = ["--edition=2024", "--cap-lints=allow", "--error-format=short", f"--out-dir={folder}"]
        self.flags += [f"-Ldependency={folder}", *workspace_flags()]
        self.environment = {**os.environ, "CARGO_MANIFEST_DIR": str(package), "CARGO_PKG_VERSION": "released"}

    def errors(self, root: Path, name: str, *flags: str) -> list[str]:
        """Compiles a crate, and returns one line for each error."""
        command = ["rustc", str(root), f"--crate-name={name}", *self.flags, *flags]
        result = subprocess.run(command, env=self.environment, stderr=subprocess.PIPE, text=True, check=False)
        if result.returncode == 0:
            return []
        lines = result.stderr.splitlines()
        return [line for line in lines if ": error" in line] or [f"rustc exited with {result.returncode}", *lines]
