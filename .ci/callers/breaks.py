"""The programs of the last release that fail with this commit. Each failure needs a row of the upgrade table."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Break:
    # A phrase in the first column of the first table of CHANGELOG.md.
    row: str
    # A regular expression. It must match each compile error of a program, or else the output of its failed run.
    diagnostic: str
    # Their names, as `check.py` prints them.
    programs: list[str]


BREAKS: list[Break] = [
    # No program of the release uses these names.
    Break("`Doc::encode_named`", "no method named `encode_named`|could not find `named`", []),
    Break("`PeerError::OldRelease`", "no variant .*`OldRelease`", []),
]
