"""Whether every control plane encrypts Secrets at rest (encryption gate, part i).

A server looks only at its own files, and the comparison of hashes leaves out servers without the
annotation: so each is asked, and the annotations are counted.
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec import field

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import RKE2
from rke2_acceptance.queries.findings import (
    Finding,
    Findings,
    Wait,
    combine_findings,
    format_findings,
)
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube.nodes import NodeList, build_kubectl_nodes_requests, parse_nodes
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from rke2_acceptance.components.nodes.rke2 import AppliedServers
    from rke2_acceptance.inventory.cluster import Cluster, Limits
    from rke2_acceptance.queries.requests import HostCommand, Result

CONFIG_HASH_ANNOTATION: Final = "rke2.io/encryption-config-hash"
STABLE_ROTATION_STAGES: Final = frozenset({"start", "reencrypt_finished"})
"""The stages that last: before any rotation, and for good after a complete one."""
_KEY_TYPES: Final = {"aescbc": "AES-CBC", "secretbox": "XSalsa20-POLY1305"}
_STATUS_TEXT_PATTERN = re.compile(
    r"Encryption Status: (?P<status>Enabled|Disabled)\n"
    r"Current Rotation Stage: (?P<stage>\S*)\n"
    r"Server Encryption Hashes: (?P<hashes>[^\n]+)\n"
    r"\s*\n"
    r"Active +Key Type +Name *\n"
    r"[- ]+\n"
    r"(?P<keys>.*)",
    re.DOTALL,
)
_KEY_LINE = re.compile(r" *(?P<active>\*)? +(?P<type>[^\s*]\S*) +(?P<name>\S+) *")
# The supervisor's 500, and a port that does not accept yet (facts 2.3; real run, 22).
_SERVER_STARTING_PATTERN = re.compile(
    r"see server log for details: (?!not authorized)|failed to get CA certs: .*refused"
    r"|runtime core not ready"
)


class EncryptionStatus(JsonModel, frozen=True):
    """What one server says; `active` is type and name of the key, in older releases the name."""

    stage: str
    active: str = field(name="activekey")
    enabled: bool = field(name="enable", default=False)
    hashes_match: bool = field(name="hashmatch", default=False)
    hash_error: str = field(name="hasherror", default="")

    def __str__(self) -> str:
        return excerpt(f"{self.stage}, {self.active or 'no active key'}")


@dataclass(frozen=True, slots=True)
class ServerStarting(Unknown):
    """The server answers, and cannot tell yet: it starts, or its API does not serve."""


@dataclass(frozen=True, slots=True)
class ClusterEncryption:
    """Each control plane's own status, and the Node objects."""

    statuses: Mapping[str, EncryptionStatus | Unknown]
    registered: NodeList | Unknown

    def get_config_hash(self, node: str) -> str | None:
        """The hash of that node's configuration; None without node, annotation or answer."""
        found = None if isinstance(self.registered, Unknown) else self.registered.find_node(node)
        return found.get_annotation(CONFIG_HASH_ANNOTATION) if found else None


class Encryption(Observer):
    """Encryption of Secrets at rest."""

    @query
    def cluster_status(self) -> Query[ClusterEncryption]:
        """Each control plane's own status, and the annotations of all."""
        command = f"sudo -n {RKE2} secrets-encrypt status -o json"
        answers, nodes = yield (
            self._build_server_commands(command),
            build_kubectl_nodes_requests(self.cluster)[0],
        )
        statuses = {name: _read_status(answer) for name, answer in answers.items()}
        return ClusterEncryption(
            statuses, value_or_unknown(lambda: kube.parse_kubectl_result(nodes, parse_nodes))
        )

    @query
    def latest_server_time(self) -> Query[int]:
        """The latest of the control planes' clocks: what the API stamps later came after this."""
        answers = yield self._build_server_commands("date -u +%s")
        return max(
            parse_stdout(require_success(answer), parse_epoch_seconds)
            for answer in answers.values()
        )

    def _build_server_commands(self, command: str) -> dict[str, HostCommand]:
        return {cp.name: self.command_on(cp.name, command) for cp in self.cluster.control_planes}


def _read_status(result: Result) -> EncryptionStatus | Unknown:
    if isinstance(output := value_or_unknown(lambda: require_executed(result)), Unknown):
        return output
    try:
        return parse_stdout(require_success(output), parse_encryption_status)
    except InconclusiveError as undecided:
        starts = output.rc != 0 and _SERVER_STARTING_PATTERN.search(output.stderr_text)
        return ServerStarting(str(undecided)) if starts else Unknown(str(undecided))


def parse_encryption_status(text: str) -> EncryptionStatus:
    """`secrets-encrypt status`, as JSON or, from releases without it, as text."""
    status = (
        as_json(EncryptionStatus)(text)
        if text.lstrip().startswith("{")
        else _parse_text_status(text)
    )
    if status.hashes_match and status.hash_error:
        raise ParseError("hashmatch and hasherror contradict each other")
    return status


def _parse_text_status(text: str) -> EncryptionStatus:
    if text.strip() == "Encryption Status: Disabled, no configuration file found":
        return EncryptionStatus(stage="", active="")
    if (match := _STATUS_TEXT_PATTERN.fullmatch(text)) is None:
        raise ParseError("not a status")
    rows = [_KEY_LINE.fullmatch(line) for line in match["keys"].splitlines() if line.strip()]
    active = [f"{row['type']} {row['name']}" for row in rows if row and row["active"]]
    if not all(rows) or len(active) > 1:
        raise ParseError("a row is no key, or several are active")
    enabled, hashes = match["status"] == "Enabled", match["hashes"].strip()
    same = hashes == "All hashes match"
    return EncryptionStatus(match["stage"], "".join(active), enabled, same, "" if same else hashes)


def parse_epoch_seconds(text: str) -> int:
    """`date -u +%s`: seconds since 1970."""
    if not re.fullmatch(r"\d{9,11}", text.strip(), re.ASCII):
        raise ParseError("not seconds since 1970")
    return int(text)


def wait_for_encryption_status(
    get_status: Callable[[], ClusterEncryption], wait: Wait, limits: Limits
) -> ClusterEncryption:
    """What was seen last: a server that starts, and hashes that lag behind, are asked again.

    Right after a restart a server answers with an error, and right after a rotation the hashes
    differ until the others were restarted (facts 2.3, 2.4). Nothing else is waited for.
    """
    seen: list[ClusterEncryption] = []

    def over(now: ClusterEncryption) -> bool:
        return not any(map(_is_transient, now.statuses.values()))

    def look() -> ClusterEncryption:
        seen[:] = [get_status()]
        return seen[0]

    with suppress(AssertionError):
        what = "each control plane tells of its encryption"
        wait(
            look, over, within=limits.encryption_settles, every=limits.trial_poll, description=what
        )
    return seen[0]


def _is_transient(status: EncryptionStatus | Unknown) -> bool:
    if isinstance(status, Unknown):
        return isinstance(status, ServerStarting)
    return status.enabled and not status.hashes_match


def check_encryption_enabled(
    encryption: ClusterEncryption, cluster: Cluster, providers: Mapping[str, str] | None = None
) -> Findings:
    """Return findings unless all servers encrypt, in a stable stage and with one configuration.

    `providers` has the `secrets-encryption-provider` of each server. The default is `aescbc`.
    """
    look = "rotate and restart nothing yet; on each control plane: sudo rke2 secrets-encrypt status"
    found = [
        Finding(why, where=node, hint=look)
        for node, status in encryption.statuses.items()
        if not isinstance(status, Unknown)
        for why in _check_server_status(status, (providers or {}).get(node) or "aescbc")
    ]
    found += (Finding(why, hint=look) for why in _check_hash_annotations(encryption, cluster))
    return combine_findings(
        found, list_unknown_reasons(*encryption.statuses.values(), encryption.registered)
    )


def _check_server_status(status: EncryptionStatus, provider: str) -> Iterator[str]:
    if not status.enabled:
        yield "encryption of Secrets is not enabled"
        return
    if not status.hashes_match:
        rows = [excerpt(status.hash_error)] if status.hash_error else []
        yield Finding("the servers' encryption hashes do not match", details=rows)
    if status.stage not in STABLE_ROTATION_STAGES:
        right = "must be start or reencrypt_finished"
        yield Finding(f"rotation stage is {excerpt(status.stage)}", expected=right)
    kind, name = status.active.split(" ", 1) if " " in status.active else ("", status.active)
    expected = _KEY_TYPES.get(provider, provider)
    if not status.active:
        yield "no key is active"
    elif kind != expected and (kind or name.split("-")[0] != f"{provider}key"):
        right = f"must be an {expected} key"
        yield Finding(f"the active key is {excerpt(status.active)}", expected=right)


def _check_hash_annotations(encryption: ClusterEncryption, cluster: Cluster) -> Iterator[str]:
    if isinstance(encryption.registered, Unknown):
        return
    hashes = {node.name: encryption.get_config_hash(node.name) for node in cluster.control_planes}
    for name, status in encryption.statuses.items():
        # A server that does not answer and is no node yet may not be applied: that is no finding.
        if not hashes[name] and (
            name in encryption.registered.names or not isinstance(status, Unknown)
        ):
            rows = ["the others leave it out, and say that all hashes match"]
            yield Finding(
                f"{name} has no annotation {CONFIG_HASH_ANNOTATION}", where=name, details=rows
            )
    if len({value for value in hashes.values() if value}) > 1:
        rows = [f"{name} {excerpt(value or '')}" for name, value in hashes.items()]
        differ = "the control planes have different encryption configurations"
        yield Finding(differ, where=", ".join(hashes), details=rows)


def get_encryption_defer_reason(applied: AppliedServers, cluster: Cluster) -> str:
    """Why there are no Secrets yet: RKE2 was measured to be applied nowhere; empty if it is.

    A server that was started by hand, neither enabled nor configured by a file, has Secrets too.
    """
    if not applied.is_empty or applied.running:
        return ""
    names = [node.name for node in cluster.control_planes]
    if unknown := [why for name in names if (why := applied.get_unknown_reason(name))]:
        raise InconclusiveError(format_findings(unknown))
    return f"RKE2 is applied on none of {', '.join(names)}: there are no Secrets before phase B"


def check_encryption_unchanged(
    before: ClusterEncryption, current: ClusterEncryption, cluster: Cluster
) -> Findings:
    """Keys, stage and configuration are those from when the snapshot was taken.

    A snapshot from before a rotation holds Secrets that the new key does not open, and peers that
    know the new key do not start on it.
    """
    found, look = [], "save a new snapshot, restore no older one"
    changed = partial(Finding, "encryption has changed since the snapshot", hint=look)
    for name in (node.name for node in cluster.control_planes):
        old, new = before.statuses[name], current.statuses[name]
        if isinstance(old, Unknown) or isinstance(new, Unknown):
            continue
        if (old.stage, old.active) != (new.stage, new.active):
            found.append(changed(where=name, details=[f"it is {new}", f"it was {old}"]))
    for name in current.statuses:
        then, today = before.get_config_hash(name), current.get_config_hash(name)
        if then and today and then != today:
            found.append(changed(where=name, details=[f"{CONFIG_HASH_ANNOTATION} is another one"]))
    return combine_findings(
        found, list_unknown_reasons(*before.statuses.values(), *current.statuses.values())
    )
