"""Whether the reviewed line switches the gateway's Ceph routing on (runbook, F1, "Apply").

The flip is the commit on the bastion's infrastructure checkout: `natgw_ceph_routing_enabled: true`
in the group variables of HEAD. What lies uncommitted there, or is merged but not pulled, is none.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from ipaddress import IPv4Address, IPv4Interface
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn

from rke2_acceptance.components.ceph.problems import build_inconclusive_error
from rke2_acceptance.components.preconditions import checkout
from rke2_acceptance.components.secrets.at_rest import FAILED_AT_KEY
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.git import build_git_command, parse_commit_id
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import CommandResult, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

GROUP_VARS_PATH: Final = "ansible/inventories/prod/group_vars/all.yml"
ENABLED_VARIABLE: Final = "natgw_ceph_routing_enabled"
ADDRESS_VARIABLE: Final = "natgw_ceph_address"

_VARIABLE_LINE = re.compile(r"(?P<name>natgw_ceph_\w+):(?:[ \t]+(?P<value>.*))?")
_QUOTED_SCALAR = re.compile(r"\"(?P<double>[^\"\\]*)\"(?:\s+#.*)?|'(?P<single>[^']*)'(?:\s+#.*)?")
# YAML 1.1's words, which Ansible knows too.
_YAML_TRUE: Final = {"true", "yes", "on"}
_YAML_FALSE: Final = {"false", "no", "off"}


class RoutingVariables(NamedTuple):
    """What the group variables say; off where they say nothing, as in the role's defaults."""

    enabled: bool
    address: IPv4Address | None


class RoutingConfig(NamedTuple):
    """The switch at a checkout's HEAD, and the last commit that touched its line, if one did."""

    location: str
    head: str
    variables: RoutingVariables
    commit: str
    commit_time: int | None = None  # seconds since 1970; None if git does not tell

    def __str__(self) -> str:
        return f"{self.location} at {self.head[:12]}"


class CephRouting(Observer):
    """The switch of the gateway's Ceph routing."""

    @query
    def config(self) -> Query[RoutingConfig]:
        """What HEAD of the bastion's infrastructure checkout says."""
        place = checkout.get_bastion_checkout_location(self.cluster)
        words = (
            "rev-parse HEAD",
            f"grep -h -e '^natgw_ceph_' HEAD -- {GROUP_VARS_PATH}",
            f"log -1 --format=%H -G'^{ENABLED_VARIABLE}:' HEAD -- {GROUP_VARS_PATH}",
            f"log -1 --format=%ct -G'^{ENABLED_VARIABLE}:' HEAD -- {GROUP_VARS_PATH}",
        )
        head, lines, log, when = yield [
            self.command_on(place.host, build_git_command(place.path, w)) for w in words
        ]
        no_line = require_executed(lines).rc == 1 and not lines.stdout and not lines.stderr_text
        if lines.rc != 0 and not no_line:
            raise build_inconclusive_error(
                lines, "git cannot read the variables: is the checkout there (E.0)?"
            )
        switch = parse_stdout(lines, parse_routing_variables)
        commit = parse_stdout(log, parse_commit_id) if require_success(log).stdout.strip() else ""
        return RoutingConfig(
            str(place),
            parse_stdout(require_success(head), parse_commit_id),
            switch,
            commit,
            _parse_commit_time(when),
        )


def _parse_commit_time(result: Result) -> int | None:
    text = result.stdout.strip() if isinstance(result, CommandResult) and result.rc == 0 else b""
    return int(text) if re.fullmatch(rb"\d{1,11}", text) else None


def parse_routing_variables(text: str) -> RoutingVariables:
    """The lines of the group variables that begin with `natgw_ceph_`."""
    found: dict[str, str] = {}
    for line in text.splitlines():
        if (match := _VARIABLE_LINE.fullmatch(line.rstrip())) is None:
            raise ParseError("a line that is no variable of the gateway")
        if match["name"] in found:
            raise ParseError(f"{match['name']} is given twice")
        found[match["name"]] = _parse_yaml_scalar(match["value"] or "")
    word = found.get(ENABLED_VARIABLE, "false").lower()
    if word not in _YAML_TRUE | _YAML_FALSE:
        raise ParseError(f"{ENABLED_VARIABLE} is neither true nor false")
    address = found.get(ADDRESS_VARIABLE, "")
    try:
        return RoutingVariables(word in _YAML_TRUE, IPv4Interface(address).ip if address else None)
    except ValueError:
        raise ParseError(f"{ADDRESS_VARIABLE} is not an IPv4 address") from None


def _parse_yaml_scalar(text: str) -> str:
    if match := _QUOTED_SCALAR.fullmatch(text.strip()):
        return match["double"] if match["double"] is not None else match["single"]
    return re.split(r"(?:^|\s)#", text, maxsplit=1)[0].strip()


def require_routing_enabled(
    routing: RoutingConfig,
    blocked: Callable[[str], NoReturn],
    record: Callable[[str, object], None],
) -> None:
    """Record the flip and its commit; before it, the gate ends as `blocked`."""
    by = routing.commit or "not known: no commit of this history touches it"
    address = str(routing.variables.address or "not set")
    record(
        "flip",
        {
            "checkout": routing.location,
            "head": routing.head,
            "flipped by": by,
            ADDRESS_VARIABLE: address,
        },
    )
    if not routing.variables.enabled:
        rows = [f"{routing} does not set {ENABLED_VARIABLE}: true in {GROUP_VARS_PATH}"]
        look = (
            "after F1.a, F1.b, F1.nat and F1.f: merge the reviewed PR,\n"
            "then `git pull --ff-only` in that checkout, and run bootstrap.yml"
        )
        blocked(
            Finding("the gateway does not route to Ceph before the flip", details=rows, hint=look)
        )
    record("flipped at", _format_timestamp(routing.commit_time))


def summarize_gate_order(
    routing: RoutingConfig | Unknown, earlier_facts: Iterable[Mapping[str, Any]], now: int
) -> dict[str, Any]:
    """What a gate that is due before the flip records when it holds, given its earlier facts.

    If it first held after the flip, that is a deviation and no verdict: there is no way back.
    """
    facts: dict[str, Any] = {"held at": now}
    if isinstance(routing, Unknown):
        return facts
    facts["flipped"] = routing.variables.enabled
    if not routing.variables.enabled:
        return facts
    facts["flipped at"] = _format_timestamp(routing.commit_time)
    first = next((each for each in earlier_facts if FAILED_AT_KEY not in each), facts)
    since = first.get("held at")
    # A record without a time proves nothing; a commit that was not pulled yet was no flip.
    if not isinstance(since, int) or first.get("flipped") is False:
        return facts
    late = first.get("flipped") if routing.commit_time is None else since >= routing.commit_time
    if not late:
        return facts
    text = (
        f"first held at {_format_timestamp(since)}, after the flip "
        f"({_format_timestamp(routing.commit_time)}); "
        "the runbook wants it recorded before"
    )
    return facts | {"deviation": text, "remarks": [text]}


def _format_timestamp(seconds: int | None) -> str:
    if seconds is None:
        return "time not known"
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%SZ}"
