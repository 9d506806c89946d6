"""Searches the driver's directory in Git for Ceph keys (F2.pre).

A finding gives the number of a line, and never its text.
"""

from base64 import b64encode
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Level
from rke2_acceptance.cluster.queries.results import excerpt, require_executed
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import join_abbreviated, sanitize
from rke2_acceptance.components.ceph.csi.config_files import CSI_CONFIG_PATHS, CSI_DIRECTORY
from rke2_acceptance.components.ceph.csi.keys import find_key_offsets
lazy from rke2_acceptance.cluster.queries.query import Observer
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Result
lazy from rke2_acceptance.components.preconditions.checkouts import CheckoutLocation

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
def check_other_files_have_no_key(results: Mapping[str, Result], live_key: str) -> Findings:
    """Return a finding for each line with the Secret's key, and one warning about all other keys.

    `results` has the directory of each checkout, by its host. The two files with the settings are
    left out, because any key in them fails.
    """
    forms = _list_key_forms(live_key.strip())
    findings = []
    other_keys: dict[str, str] = {}  # The first host on which each place was found.
    for host, result in results.items():
        files = _split_files(result)
        if files is None:
            message = f"the other files in {CSI_DIRECTORY} were not searched for a key"
            findings.append(Finding(message, where=host, level=Level.WARN))
        for path, number, line in _iterate_other_lines(files or {}):
            if any(form in line for form in forms):
                findings.append(Finding(describe_exposed_key(path, number), where=host))
            elif find_key_offsets(line):
                other_keys.setdefault(f"line {number} of {excerpt(path)}", host)
    if other_keys:
        message = (
            f"something like a Ceph key is committed in {join_abbreviated(list(other_keys))}; it "
            "was not recognized as the driver's key, but if Ceph accepts it, have it replaced"
        )
        hosts = ", ".join(dict.fromkeys(other_keys.values()))
        findings.append(Finding(message, where=hosts, level=Level.WARN))
    return tuple(findings)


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


def _iterate_other_lines(files: Mapping[str, list[str]]) -> Iterator[tuple[str, int, str]]:
    """Yield the printable path, the number and the text of each line outside the settings."""
    for path, lines in files.items():
        if path not in CSI_CONFIG_PATHS:
            name = sanitize(path, _MAX_PATH_LENGTH)
            yield from ((name, number, line) for number, line in enumerate(lines, 1))
