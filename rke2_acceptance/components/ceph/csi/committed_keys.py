"""Searches the driver's directory in Git for Ceph keys (F2.pre).

A finding gives the number of a line, and never its text.
"""

from __future__ import annotations

from base64 import b64encode
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Level
from rke2_acceptance.cluster.queries.results import excerpt, require_executed
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import join_abbreviated, sanitize
from rke2_acceptance.components.ceph.csi.config_files import (
    CSI_CONFIG_PATHS,
    CSI_DIRECTORY,
    find_key_lines,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.cluster.queries.query import Observer
    from rke2_acceptance.cluster.queries.requests import HostCommand, Result
    from rke2_acceptance.components.preconditions.checkouts import CheckoutLocation

KEY_REMOVAL: Final = "remove it in a reviewed pull request, and keep `secret.create: false`"
_MIN_KEY_LENGTH: Final = 16
"""A shorter value is no Ceph key, and could occur in a file by chance."""
_MAX_PATH_LENGTH: Final = 200


def describe_exposed_key(path: str, line: int) -> Finding:
    """Build the finding for a committed line that contains a key."""
    return Finding(
        f"{path}:{line} contains a Ceph key",
        expected="must never be committed",
        fix=(
            Fix("have Ceph's administrator replace the key, because it stays in Git's history"),
            Fix(KEY_REMOVAL),
            Fix("pull that change into each checkout, and put the new key only into the Secret"),
        ),
        shows=Cause.EXPOSED_KEY,
    )


def build_directory_request(observer: Observer, location: CheckoutLocation) -> HostCommand:
    """Build the request for every line of the directory's text files at HEAD.

    Git cannot search for the key itself, because the key would then be in a command line.
    """
    arguments = f"grep --no-color -I -z -e '' HEAD -- {CSI_DIRECTORY}"
    options = "-c grep.lineNumber=false -c grep.column=false "
    request = location.build_git_command(observer, arguments, options)
    return replace(request, secret=True, is_batched=True)


@without_traceback
def check_other_files_have_no_key(result: Result, host: str, live_key: str) -> Findings:
    """Return a finding for each line with the Secret's key, and a warning about any other key.

    The two files with the settings are left out, because any key in them fails.
    """
    files = _split_files(result)
    if files is None:
        message = f"the other files in {CSI_DIRECTORY} were not searched for a key"
        return (Finding(message, where=host, level=Level.WARN),)
    findings = _search_files(files, live_key.strip())
    return tuple(Finding(finding, where=host) for finding in findings)


def _split_files(result: Result) -> dict[str, list[str]] | None:
    """Return the lines of each file that `git grep -z` has printed, or None if it has failed."""
    try:
        output = require_executed(result)
    except InconclusiveError:
        return None
    # Git exits 1 if there is no line.
    if output.cut or output.rc not in {0, 1}:
        return None
    files: dict[str, list[str]] = {}
    for row in output.stdout.decode(errors="replace").split("\n"):
        name, separator, line = row.partition("\0")
        if separator:
            files.setdefault(name.removeprefix("HEAD:"), []).append(line)
    return files


def _list_key_forms(key: str) -> list[str]:
    """Return the key, and its middle as it looks in base64 at each of the three alignments."""
    if len(key) < _MIN_KEY_LENGTH:
        return []
    # The first and the last group of four characters also depend on the text around the key.
    encoded = (b64encode(bytes(shift) + key.encode()).decode()[4:-4] for shift in range(3))
    return [key.removesuffix("=").removesuffix("="), *encoded]


def _search_files(files: dict[str, list[str]], live_key: str) -> Iterator[Finding]:
    """Yield the findings about the keys in these files."""
    forms = _list_key_forms(live_key)
    others = []
    for path, lines in files.items():
        if path in CSI_CONFIG_PATHS:
            continue
        name = sanitize(path, _MAX_PATH_LENGTH)
        live = [
            number for number, line in enumerate(lines, 1) if any(form in line for form in forms)
        ]
        yield from (describe_exposed_key(name, number) for number in live)
        numbers = sorted(set(find_key_lines("\n".join(lines))) - set(live))
        others += [f"line {number} of {excerpt(name)}" for number in numbers]
    if others:
        message = (
            f"something like a Ceph key is committed in {join_abbreviated(others)}; it was not "
            "recognized as the driver's key, but if Ceph accepts it, have it replaced"
        )
        yield Finding(message, level=Level.WARN)
