"""Whether the reviewed configuration enables the gateway's Ceph routing (runbook, F1, "Apply").

The runbook's "flip" is the commit that sets `natgw_ceph_routing_enabled: true` in the group
variables, at HEAD of the bastion's infrastructure checkout. A change that is uncommitted, or merged
but not pulled, does not count.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from ipaddress import IPv4Address, IPv4Interface
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.git import build_git_command, parse_commit_id
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import CommandResult, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.components.ceph.problems import build_inconclusive_error
from rke2_acceptance.components.preconditions import checkouts
from rke2_acceptance.components.secrets.at_rest import FAILED_AT_KEY

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

GROUP_VARS_PATH: Final = "ansible/inventories/prod/group_vars/all.yml"
ENABLED_VARIABLE: Final = "natgw_ceph_routing_enabled"
ADDRESS_VARIABLE: Final = "natgw_ceph_address"

_VARIABLE_LINE = re.compile(r"(?P<name>natgw_ceph_\w+):(?:[ \t]+(?P<value>.*))?")
_QUOTED_SCALAR = re.compile(r"\"(?P<double>[^\"\\]*)\"(?:\s+#.*)?|'(?P<single>[^']*)'(?:\s+#.*)?")
# These are the booleans of YAML 1.1, which Ansible also accepts.
_YAML_TRUE: Final = {"true", "yes", "on"}
_YAML_FALSE: Final = {"false", "no", "off"}


class RoutingVariables(NamedTuple):
    """The group variables for Ceph routing. As in the role, routing is off by default."""

    enabled: bool
    address: IPv4Address | None


class RoutingConfig(NamedTuple):
    """The routing variables at a checkout's HEAD, and the last commit that changed the flag."""

    location: str
    head: str
    variables: RoutingVariables
    commit: str
    commit_time: int | None = None  # Unix time, or None if Git does not report it

    def __str__(self) -> str:
        return f"{self.location} at {self.head[:12]}"


class CephRouting(Observer):
    """Queries about the flag that enables the gateway's Ceph routing."""

    @query
    def config(self) -> Query[RoutingConfig]:
        """Return the routing configuration at HEAD of the bastion's infrastructure checkout."""
        location = checkouts.get_bastion_checkout_location(self.cluster)
        git_commands = (
            "rev-parse HEAD",
            f"grep -h -e '^natgw_ceph_' HEAD -- {GROUP_VARS_PATH}",
            f"log -1 --format=%H -G'^{ENABLED_VARIABLE}:' HEAD -- {GROUP_VARS_PATH}",
            f"log -1 --format=%ct -G'^{ENABLED_VARIABLE}:' HEAD -- {GROUP_VARS_PATH}",
        )
        head, lines, log, commit_time = yield [
            self.command_on(location.host, build_git_command(location.path, arguments))
            for arguments in git_commands
        ]
        no_line = require_executed(lines).rc == 1 and not lines.stdout and not lines.stderr_text
        if lines.rc != 0 and not no_line:
            raise build_inconclusive_error(
                lines, "git cannot read the variables: does the checkout exist (E.0)?"
            )
        variables = parse_stdout(lines, parse_routing_variables)
        commit = parse_stdout(log, parse_commit_id) if require_success(log).stdout.strip() else ""
        return RoutingConfig(
            str(location),
            parse_stdout(require_success(head), parse_commit_id),
            variables,
            commit,
            _parse_commit_time(commit_time),
        )


def _parse_commit_time(result: Result) -> int | None:
    """Return the Unix time that `git log` printed, or None if it printed none."""
    text = result.stdout.strip() if isinstance(result, CommandResult) and result.rc == 0 else b""
    return int(text) if re.fullmatch(rb"\d{1,11}", text) else None


def parse_routing_variables(text: str) -> RoutingVariables:
    """Parse the lines of the group variables that start with `natgw_ceph_`."""
    variables: dict[str, str] = {}
    for line in text.splitlines():
        if (match := _VARIABLE_LINE.fullmatch(line.rstrip())) is None:
            raise ParseError("a line is not a gateway variable")
        if match["name"] in variables:
            raise ParseError(f"{match['name']} is defined twice")
        variables[match["name"]] = _parse_yaml_scalar(match["value"] or "")
    flag = variables.get(ENABLED_VARIABLE, "false").lower()
    if flag not in _YAML_TRUE | _YAML_FALSE:
        raise ParseError(f"{ENABLED_VARIABLE} is neither true nor false")
    address = variables.get(ADDRESS_VARIABLE, "")
    try:
        return RoutingVariables(flag in _YAML_TRUE, IPv4Interface(address).ip if address else None)
    except ValueError:
        raise ParseError(f"{ADDRESS_VARIABLE} is not an IPv4 address") from None


def _parse_yaml_scalar(text: str) -> str:
    """Return a YAML value without its quotes and trailing comment."""
    if match := _QUOTED_SCALAR.fullmatch(text.strip()):
        return match["double"] if match["double"] is not None else match["single"]
    return re.split(r"(?:^|\s)#", text, maxsplit=1)[0].strip()


def require_routing_enabled(
    routing: RoutingConfig,
    blocked: Callable[[str], NoReturn],
    record: Callable[[str, object], None],
) -> None:
    """Record the routing configuration, and call `blocked` unless Ceph routing is enabled."""
    enabling_commit = routing.commit or "not known: no commit of this history touches it"
    address = str(routing.variables.address or "not set")
    record(
        "flip",
        {
            "checkout": routing.location,
            "head": routing.head,
            "flipped by": enabling_commit,
            ADDRESS_VARIABLE: address,
        },
    )
    if not routing.variables.enabled:
        details = [f"{routing} does not set {ENABLED_VARIABLE}: true in {GROUP_VARS_PATH}"]
        hint = (
            "after F1.a, F1.b, F1.nat and F1.f: merge the reviewed PR,\n"
            "then `git pull --ff-only` in that checkout, and run bootstrap.yml"
        )
        blocked(
            Finding(
                "Ceph routing is not yet enabled on the gateway", details=details, hint=Fix(hint)
            )
        )
    record("flipped at", _format_timestamp(routing.commit_time))


def summarize_gate_order(
    routing: RoutingConfig | Unknown, earlier_facts: Iterable[Mapping[str, Any]], now: int
) -> dict[str, Any]:
    """Return facts on whether a passing gate first passed before Ceph routing was enabled.

    If it first passed afterwards, that is recorded as a deviation. It does not change the verdict,
    because the order cannot be corrected any more.
    """
    facts: dict[str, Any] = {"held at": now}
    if isinstance(routing, Unknown):
        return facts
    facts["flipped"] = routing.variables.enabled
    if not routing.variables.enabled:
        return facts
    facts["flipped at"] = _format_timestamp(routing.commit_time)
    first = next((earlier for earlier in earlier_facts if FAILED_AT_KEY not in earlier), facts)
    first_passed_at = first.get("held at")
    # A record without a time proves nothing, and a commit that was not yet pulled had no effect.
    if not isinstance(first_passed_at, int) or first.get("flipped") is False:
        return facts
    late = (
        first.get("flipped")
        if routing.commit_time is None
        else first_passed_at >= routing.commit_time
    )
    if not late:
        return facts
    text = (
        f"first passed at {_format_timestamp(first_passed_at)}, after Ceph routing was enabled "
        f"({_format_timestamp(routing.commit_time)}); "
        "the runbook requires it to pass before that"
    )
    return facts | {"deviation": text, "remarks": [text]}


def _format_timestamp(seconds: int | None) -> str:
    """Format a Unix time as UTC, or say that the time is not known."""
    if seconds is None:
        return "time not known"
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%SZ}"
