"""Refreshes the table of RKE2's releases from the tags of a clone of rancher/rke2.

Usage: .venv/bin/python .ci/refresh_releases.py CLONE [FILE]

Only the list `releases` is rewritten. A row that begins or ends with a release for which the clone
has no tag is kept as it is, so that an outdated clone cannot remove what is known.
"""

import argparse
import json
import re
import subprocess
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from rke2_acceptance.procedures.rolls.releases import (
    RELEASES_FILE,
    EtcdVersion,
    ReleaseRange,
    load_releases,
)
from rke2_acceptance.procedures.rolls.version import Rke2Version

_REPOSITORY: Final = "https://github.com/rancher/rke2"
_VERSION_SCRIPT: Final = "scripts/version.sh"
_WORKFLOW: Final = ".github/workflows/release.yml"
_PUBLIC_SOURCE: Final = f"{_VERSION_SCRIPT} at these tags of {_REPOSITORY}"
_PRIME_SOURCE: Final = (
    f"{_VERSION_SCRIPT} and {_WORKFLOW} at the last of these tags of {_REPOSITORY}"
)
_ANCHORS: Final = {_PUBLIC_SOURCE: "tags", _PRIME_SOURCE: "prime"}
_ETCD_SETTING: Final = re.compile(r"(?m)^ETCD_(?:VERSION|IMAGE_TAG)=.*?(v\d+\.\d+\.\d+)")
_TABLE: Final = re.compile(r"(?m)^releases:\n(?: .*\n)+")


def run_git(clone: Path, *arguments: str) -> str:
    """Return the output of a Git command, or exit with its error."""
    command = ["git", "-C", str(clone), *arguments]
    process = subprocess.run(command, capture_output=True, text=True, check=False)
    if process.returncode:
        raise SystemExit(f"`{' '.join(command)}` failed: {process.stderr.strip()}")
    return process.stdout


def list_tags(clone: Path, oldest: Rke2Version) -> list[Rke2Version]:
    """Return the tagged releases from `oldest` on, in order and without release candidates."""
    tags = []
    for name in run_git(clone, "tag", "--list", "v*+rke2r*").split():
        with suppress(ValueError):
            tags.append(Rke2Version.parse(name))
    return sorted(tag for tag in tags if tag >= oldest and tag.candidate is None)


def read_etcd(clone: Path, tag: Rke2Version) -> EtcdVersion:
    """Return the version of etcd with which a release was built."""
    match = _ETCD_SETTING.search(run_git(clone, "show", f"{tag}:{_VERSION_SCRIPT}"))
    if match is None:
        raise SystemExit(f"{_VERSION_SCRIPT} at {tag} names no version of etcd; update this script")
    return EtcdVersion.parse(match[1])


def is_public(clone: Path, tag: Rke2Version) -> bool:
    """Return whether the release's workflow pushes its runtime image to Docker Hub."""
    if not run_git(clone, "ls-tree", str(tag), _WORKFLOW):
        return False
    # Its other steps prove nothing: a release for Prime may also create a page on GitHub.
    return "dockerhub" in run_git(clone, "show", f"{tag}:{_WORKFLOW}")


def read_releases(clone: Path, tags: list[Rke2Version]) -> list[ReleaseRange]:
    """Return a row for each tag."""
    rows = []
    published_minors = set()
    for tag in tags:
        is_published = is_public(clone, tag)
        if is_published:
            published_minors.add(tag.minor)
        # The first releases of v1.30 are public too, but another system uploaded them.
        prime_only = not is_published and tag.minor in published_minors
        source = _PRIME_SOURCE if prime_only else _PUBLIC_SOURCE
        rows.append(ReleaseRange(tag, tag, read_etcd(clone, tag), source, prime_only))
    return rows


def merge_rows(tagged: list[ReleaseRange], kept: list[ReleaseRange]) -> list[ReleaseRange]:
    """Return all rows in order, with one for consecutive releases that do not differ."""
    new = [row for row in tagged if not any(old.first <= row.first <= old.last for old in kept)]
    merged: list[ReleaseRange] = []
    for row in sorted([*new, *kept], key=lambda row: row.first):
        if merged and _get_group(merged[-1]) == _get_group(row):
            merged[-1] = replace(merged[-1], last=row.last)
        else:
            merged.append(row)
    return merged


def _get_group(row: ReleaseRange) -> tuple[object, ...]:
    """Return the values that all releases of one row share."""
    return row.first.minor, row.etcd, row.prime_only, row.source


def format_table(rows: list[ReleaseRange]) -> str:
    """Return the list `releases` as YAML, in which the usual sources are written out only once."""
    lines = ["releases:"]
    defined_anchors = set()
    for row in rows:
        source = json.dumps(row.source)
        if anchor := _ANCHORS.get(row.source):
            source = f"*{anchor}" if anchor in defined_anchors else f"&{anchor} {source}"
            defined_anchors.add(anchor)
        prime_only = "prime_only: true, " if row.prime_only else ""
        values = f"first: {row.first}, last: {row.last}, etcd: {row.etcd}, {prime_only}"
        lines.append(f"  - {{{values}source: {source}}}")
    return "\n".join(lines) + "\n"


def main() -> None:
    """Rewrite the table, and name the rows that the clone could not confirm."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("clone", type=Path, help=f"a clone of {_REPOSITORY}, with its tags")
    parser.add_argument("file", type=Path, nargs="?", default=RELEASES_FILE, help="the table")
    arguments = parser.parse_args()
    known = load_releases(arguments.file).releases
    tags = list_tags(arguments.clone, known[0].first)
    if not tags:
        raise SystemExit(f"{arguments.clone} has no tag of a release; run `git fetch --tags` there")
    kept = [row for row in known if row.first not in tags or row.last not in tags]
    table = format_table(merge_rows(read_releases(arguments.clone, tags), kept))
    text = arguments.file.read_text("utf-8")
    arguments.file.write_text(_TABLE.sub(lambda _: table, text), "utf-8")
    print(f"Read {len(tags)} tags, up to {tags[-1]}. Review the changes to {arguments.file}.")
    for row in kept:
        print(f"Kept the row from {row.first} to {row.last}, because the clone lacks a tag of it.")


if __name__ == "__main__":
    main()
