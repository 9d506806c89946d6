"""How earlier releases worded findings, so that their acceptances still cover the same faults.

The log stores only digests of what was accepted. A failure is therefore compared in the wording of
each earlier release too. `selftests/project/test_accepted_wordings.py` notices a missing entry.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import permutations
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Finding, format_findings, split_into_findings
from rke2_acceptance.common.findings.verdicts import CheckFailedError
lazy from rke2_acceptance.session.outcomes import GateAttempt

type _Revert = Callable[[Sequence[Finding]], Sequence[Finding]]
_DRIFT_DETAILS: Final = {("drift was seen",), ("drift was not seen as OutOfSync",)}
_CHECKING_IS_OFF: Final = "endpoint health checking is off"
_NO_ENDPOINT: Final = f"its CiliumNode names no health endpoint: {_CHECKING_IS_OFF}"


@dataclass(frozen=True, slots=True)
class Rewording:
    """The change that turns a finding back into the one of an earlier release.

    Attributes:
        pattern: Matches the finding's `observed` and `expected`, joined by a comma, as the
            following release worded them.
        attributes: The earlier values. A text may refer to the groups of the pattern. If the
            finding has gained an identity since, include `"identity": ()`.
    """

    pattern: str
    attributes: Mapping[str, Any]

    def __call__(self, findings: Sequence[Finding]) -> Sequence[Finding]:
        """Return the findings, with those that match in their earlier wording."""
        return [self._revert(finding) for finding in findings]

    def _revert(self, finding: Finding) -> Finding:
        """Return the finding in its earlier wording, or unchanged if it is another one."""
        text = ", ".join(filter(None, (finding.observed, finding.expected)))
        if not (match := re.fullmatch(self.pattern, text)):
            return finding
        attributes: dict[str, Any] = {
            name: match.expand(value) if isinstance(value, str) else value
            for name, value in self.attributes.items()
        }
        return finding.copy_with(**attributes)


def _repeat_drift_details(findings: Sequence[Finding]) -> Sequence[Finding]:
    """Return the findings of a drift that was not healed, each with the details of the first."""
    if not findings or findings[0].details not in _DRIFT_DETAILS:
        return findings
    details = findings[0].details
    return [finding.copy_with(details=finding.details or details) for finding in findings]


def _revert_details(current: str, earlier: str, findings: Sequence[Finding]) -> Sequence[Finding]:
    """Return the findings with the earlier text in place of the current one in their details."""
    return [
        finding.copy_with(details=tuple(row.replace(current, earlier) for row in finding.details))
        if any(current in row for row in finding.details)
        else finding
        for finding in findings
    ]


def _report_missing_endpoints_by_pair(findings: Sequence[Finding]) -> Sequence[Finding]:
    """Return the findings with each node that lacks a health endpoint once for every other one."""
    nodes = [finding.where for finding in findings if finding.observed == _NO_ENDPOINT]
    pairs = [
        Finding(f"the agent knows no endpoint of {target}: {_CHECKING_IS_OFF}", where=source)
        for source, target in permutations(nodes, 2)
    ]
    return [*(finding for finding in findings if finding.observed != _NO_ENDPOINT), *pairs]


REWORDINGS: Final[Mapping[str, Sequence[_Revert]]] = {
    "0.14.0": (_report_missing_endpoints_by_pair,),
    "0.13.0": (
        partial(
            _revert_details,
            "but does not require a server and is no known add-on",
            "but its namespace is neither a known add-on's nor in `health.platform_namespaces`",
        ),
        Rewording(
            r"its `agent-token` is not the cluster's",
            {
                "observed": (
                    "its `agent-token` is neither the cluster's nor that of all other servers"
                ),
                "details": (),
            },
        ),
    ),
    "0.12.0": (
        partial(
            _revert_details,
            "it tolerates the taint, but its namespace",
            "it tolerates the taint only without naming its key, and its namespace",
        ),
        Rewording(r"`keepalived -t` reports .+", {"details": ()}),
        Rewording(
            r"(.+ is not valid YAML at line \d+, so RKE2 would not start); found .+",
            {"observed": r"\1"},
        ),
        Rewording(
            r"(node `.+`) is not in the inventory, but has the address of \S+",
            {"observed": r"\1 is registered but not in the inventory"},
        ),
    ),
    "0.11.0": (
        Rewording(
            r"(.*its `cluster-reset` is set)(?: together with `server`|, so RKE2 would either)"
            r".*? refuse to start(.*)",
            {"observed": r"\1, so its next start would reset etcd to this one member\2"},
        ),
        Rewording(
            r"(.+ is not valid YAML at line (\d+), so RKE2 would not start)",
            {"observed": r"\1; found a tab in line \2: indent with spaces"},
        ),
    ),
    "0.10.0": (
        _repeat_drift_details,
        Rewording(
            r"in \S+, pool is '(.+)', expected '(.+)'",
            {"observed": r"the StorageClass uses the pool \1", "expected": r"expected \2"},
        ),
    ),
    "0.9.0": (
        Rewording(
            r"hop 1 to \S+ (is .+|does not reply), must be .+",
            {"expected": "must be an address of the gateway"},
        ),
        Rewording(
            r"(the route to \S+ goes through \S+), must be .+",
            {"observed": r"\1, not through the gateway", "expected": ""},
        ),
        Rewording(
            r"(.+ is not valid YAML at line \d+, so RKE2 would not start); found .+",
            {"observed": r"\1"},
        ),
        Rewording(r"\S+ was never told to reboot", {"details": ()}),
        Rewording(
            r"virtual_ipaddress has (\S+), which is the address of .+, expected only (\S+(/\d+))",
            {"observed": r"virtual_ipaddress is \1\3", "expected": r"expected \2"},
        ),
    ),
}
"""By release, newest first, the wordings that it was the last to use."""


def list_earlier_versions(attempt: GateAttempt) -> Iterator[GateAttempt]:
    """Yield the attempt as each earlier release would have worded it, newest first."""
    for rewordings in REWORDINGS.values():
        attempt = _revert_attempt(attempt, rewordings)
        yield attempt


def _revert_attempt(attempt: GateAttempt, rewordings: Sequence[_Revert]) -> GateAttempt:
    """Return a copy of the attempt with reworded errors. It is only for comparing findings."""
    unrevised = replace(attempt, revised_error=None)
    reverted = replace(unrevised, errors={})
    for stage, error in attempt.errors.items():
        message = _revert_message(unrevised.describe(error), rewordings)
        reverted.errors[stage] = CheckFailedError(message)
        if error is attempt.revised_error:
            reverted.revised_error = reverted.errors[stage]
            reverted.revised_message = _revert_message(attempt.revised_message, rewordings)
    return reverted


def _revert_message(message: str, rewordings: Sequence[_Revert]) -> str:
    """Return the message with its findings, and the results that they outrank, reworded."""

    def revert_all(texts: Iterable[str]) -> Sequence[Finding]:
        reverted: Sequence[Finding] = [Finding(text) for text in texts]
        for revert in rewordings:
            reverted = revert(reverted)
        return reverted

    findings = split_into_findings(message)
    # Many findings share one tuple, which is reworded only once.
    groups = dict.fromkeys(finding.unchecked for finding in findings)
    unchecked = {group: tuple(revert_all(group)) for group in groups}
    return format_findings(
        (item.copy_with(unchecked=unchecked[item.unchecked]) for item in revert_all(findings)),
        getattr(message, "consequence", ""),
    )
