"""Reads files that may contain secrets into memory. They are never recorded, shown or stored."""

import posixpath
import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_success
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.cluster.transport.adaptation import remove_sudo
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Result

MAX_FILE_BYTES: Final = 256 * 1024
MAX_PATH_LENGTH: Final = 200
_PLAIN_PATH: Final = re.compile(r"/[\w ./@+=:,~*?-]*")
_HEADER: Final = re.compile(rb"\0(file|none) ([^\0]*)\0")


@dataclass(frozen=True, slots=True)
class PrivateFile:
    """A file whose content has no printable form. A missing file is empty."""

    path: str
    data: bytes = field(default=b"", repr=False)
    exists: bool = True

    @property
    def name(self) -> str:
        """Return the path in a form that can be shown."""
        return sanitize(self.path, MAX_PATH_LENGTH)

    def read_bytes(self) -> bytes:
        """Return the content, or raise `InconclusiveError` if only its beginning was fetched."""
        if len(self.data) > MAX_FILE_BYTES:
            observed = f"{self.name} is larger than the {MAX_FILE_BYTES // 1024} KiB that are read"
            raise InconclusiveError(
                Finding(observed, hint=Fix("shorten the file", Effect.HARMLESS))
            )
        return self.data

    def read_text(self) -> str:
        """Return the content as text."""
        return self.read_bytes().decode(errors="replace")


class PrivateFiles(Observer):
    """Queries of files that only root may read."""

    @query
    def read(
        self, node: Node, patterns: Iterable[str], *, are_defaults: bool = False
    ) -> Query[dict[str, PrivateFile]]:
        """Return the files by their paths, including those that are missing.

        Args:
            node: The node that has the files.
            patterns: Absolute paths, which may have the wildcards `*` and `?`.
            are_defaults: Whether they are RKE2's default paths, to be replaced by the node's own.
        """
        if not (words := quote_patterns(patterns)):
            return {}
        request = build_read_request(self.cluster, node, words)
        return split_files((yield replace(request, is_literal=not are_defaults)))


def is_plain_path(path: str) -> bool:
    """Return whether the text is an absolute path that may become part of a command."""
    return _PLAIN_PATH.fullmatch(path) is not None


def is_absolute_path(path: str) -> bool:
    """Return whether the text is an absolute path that may be used once it has been quoted."""
    return path.startswith("/") and path.isprintable()


def quote_patterns(patterns: Iterable[str]) -> str:
    """Return the paths as words in which the shell interprets nothing but wildcards."""
    unique = list(dict.fromkeys(patterns))
    if not all(map(is_plain_path, unique)):
        observed = "RKE2's unit or settings name a file by something other than a plain path"
        hint = Fix("use absolute paths without special characters", Effect.HARMLESS)
        raise InconclusiveError(Finding(observed, hint=hint))
    return " ".join(pattern.replace(" ", "\\ ") for pattern in unique)


def build_root_request(cluster: Cluster, node: Node, script: str) -> HostCommand:
    """Return a request that runs a script as root. The transport leaves its paths as they are."""
    command = f"sudo -n sh -c '{script}'"
    if not node.login.sudo:
        command = remove_sudo(command)
    return HostCommand(node.name, command, cluster.limits.command, is_literal=True)


def build_read_request(cluster: Cluster, node: Node, words: str, first: str = "") -> HostCommand:
    """Return the request for `split_files`. The output of the command `first` gets the path ""."""
    script = (
        f'for path in {words}; do if [ -f "$path" ]; then printf "\\0file %s\\0" "$path"; '
        f'head -c {MAX_FILE_BYTES + 1} "$path" || exit; else printf "\\0none %s\\0" "$path"; fi; '
        "done"
    )
    if first:
        script = f'printf "\\0file \\0"; {first}; {script}'
    return replace(build_root_request(cluster, node, script), secret=True, is_batched=True)


@without_traceback
def split_files(result: Result) -> dict[str, PrivateFile]:
    """Return the files in the result of `build_read_request`."""
    output = require_success(result)
    start, *parts = _HEADER.split(output.stdout)
    if output.cut or start or not parts:
        observed = "its files arrived incomplete, or exceed limits.read_cap_bytes"
        raise InconclusiveError(Finding(observed, where=output.request.host))
    files = (
        PrivateFile(path.decode(errors="replace"), data, kind == b"file")
        for kind, path, data in zip(parts[::3], parts[1::3], parts[2::3], strict=True)
    )
    return {file.path: file for file in files}


def sort_drop_ins(files: Iterable[PrivateFile]) -> list[PrivateFile]:
    """Return drop-ins in systemd's order, which is by name. Of equal names, the last one counts."""
    by_name = {posixpath.basename(file.path): file for file in files}
    return [by_name[name] for name in sorted(by_name)]
