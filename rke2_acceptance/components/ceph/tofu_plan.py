"""Reading of the saved OpenTofu plan that adds the gateway's Ceph NIC (runbook, F0).

A plan contains the variables, including passwords, so its content is never saved as evidence.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Final, NamedTuple

from msgspec import UNSET, Meta, field

from rke2_acceptance.cluster.queries.commands import build_path_prefix
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint
from rke2_acceptance.cluster.queries.host import files
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.inventory_keys import require_inventory_key

# An error is a paragraph of wrapped lines. An unreadable plan gives two, and the second says why.
_TOFU_ERROR: Final = re.compile(
    r"^Error: (?:.*^Plan read error: )?(?P<why>.+)", re.MULTILINE | re.DOTALL
)


class Change(JsonModel, frozen=True, rename=None):
    """The actions on a resource, and its attributes before and after (None if it is absent)."""

    actions: Annotated[tuple[str, ...], Meta(min_length=1)]
    before: dict[str, Any] | None = None
    after: dict[str, Any] | None = None
    after_unknown: Any = None  # True for each attribute that is only known after the apply
    importing: Any = None

    @property
    def is_noop(self) -> bool:
        """Return whether the action changes nothing, such as reading a data source.

        Opening an ephemeral resource changes nothing either.
        """
        return self.actions in {("no-op",), ("read",), ("open",)}


class Resource(JsonModel, frozen=True, rename=None):
    """The planned change to one resource, or its detected drift."""

    address: str
    mode: str
    change: Change
    previous_address: str = ""


class _ConfiguredResource(JsonModel, frozen=True):
    address: str
    expressions: dict[str, Any] = field(default_factory=dict)


class _Module(JsonModel, frozen=True, rename=None):
    resources: tuple[_ConfiguredResource, ...] = ()
    module_calls: dict[str, dict[str, Any]] = field(default_factory=dict)


class _Document(JsonModel, frozen=True, rename=None):
    format_version: Annotated[str, Meta(pattern=r"^1(?:\.|\Z)")]
    planned_values: Any = UNSET
    errored: bool = False
    complete: bool = True
    deferred_changes: Any = None
    resource_changes: tuple[Resource, ...] | None = None
    resource_drift: tuple[Resource, ...] | None = None
    variables: dict[str, dict[str, Any]] = field(default_factory=dict)
    configuration: dict[str, Any] = field(default_factory=dict)


class TofuPlan(NamedTuple):
    """A parsed plan. `location` is the host and path of its file."""

    location: str
    sha256: str
    errored: bool  # also true if changes were deferred, so the plan may be incomplete
    changes: tuple[Resource, ...]
    drift: tuple[Resource, ...]
    variables: dict[str, Any]
    # The attributes that the configuration sets, by resource address without instance keys.
    configured_attributes: Mapping[str, frozenset[str]]

    def get_changes(self, address: str) -> tuple[Change, ...]:
        """Return the planned changes to the resource with the given address."""
        return tuple(resource.change for resource in self.changes if resource.address == address)


class MissingPlanError(InconclusiveError):
    """The file of the saved plan does not exist."""


class TofuPlans(Observer):
    """Queries about the saved OpenTofu plan."""

    @query
    def saved_plan(self) -> Query[TofuPlan]:
        """Return the plan that the inventory names, provided that it is not replaced meanwhile."""
        tofu = require_inventory_key(self.cluster.tofu, "tofu:", self.cluster)
        host = WORKSTATION if tofu.on_workstation else self.cluster.admin_host
        # The shell does not expand `~` after an `=`.
        chdir = re.sub(r"^~/", '"$HOME"/', files.quote_path(tofu.chdir))
        command = (
            f"{files.quote_path(tofu.program)} -chdir={chdir} show -no-color -json {tofu.plan}"
        )
        if not tofu.on_workstation and "/" not in tofu.program:
            command = build_path_prefix(self.cluster) + command
        path = f"{tofu.chdir}/{tofu.plan}"
        digest = self.command_on(host, f"sha256sum {files.quote_path(path)}")
        digest_result, show = yield (
            digest,
            HostCommand(host, command, self.cluster.limits.kubectl, secret=True),
        )
        if files.is_file_missing(require_executed(digest_result)):
            message = f"there is no saved plan {tofu.plan}"
            details = [f"{path}: No such file or directory"]
            hint = (
                f"make the plan as the runbook says, with `-out={tofu.plan}`; "
                "if you have already applied it, put that file back; if it was lost after "
                "F0.apply, use `--accept='F0.plan: REASON' --operator=NAME`"
            )
            raise MissingPlanError(Finding(message, where=host, details=details, hint=Fix(hint)))
        sha256 = parse_stdout(require_success(digest_result), files.parse_sha256sum)
        if require_executed(show).rc != 0:
            match = _TOFU_ERROR.search(show.stderr_text)
            reason = excerpt(" ".join((match["why"] if match else show.stderr_text).split()))
            message = f"OpenTofu cannot show {tofu.plan} (rc {show.rc})"
            hint = f"plan again in {tofu.chdir} with {tofu.program}"
            raise InconclusiveError(Finding(message, where=host, details=[reason], hint=Fix(hint)))
        # A plan contains passwords, so errors must not quote any of it.
        plan = parse_stdout(
            show, lambda text: parse_tofu_plan(text, f"{host}:{path}", sha256), quote=False
        )
        if parse_stdout(require_success((yield Uncached(digest))), files.parse_sha256sum) != sha256:
            message = f"{tofu.plan} was replaced while it was being read"
            raise InconclusiveError(
                Finding(message, where=host, hint=Hint("wait until no one is running tofu plan"))
            )
        return plan


def parse_tofu_plan(text: str, location: str = "", sha256: str = "") -> TofuPlan:
    """Parse the output of `tofu show -json PLAN` in format version 1.x."""
    root = as_json(_Document)(text)
    if root.planned_values is UNSET:
        raise ParseError("no planned_values: this is not a plan")
    # Deferred changes count even if the plan claims to be complete.
    deferred = convert_json(root.deferred_changes or [], list[Any])
    return TofuPlan(
        location,
        sha256,
        root.errored or not root.complete or bool(deferred),
        root.resource_changes or (),
        root.resource_drift or (),
        {name: variable.get("value") for name, variable in root.variables.items()},
        dict(_iter_configured_attributes(root.configuration.get("root_module"), "")),
    )


def _iter_configured_attributes(value: object, prefix: str) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield the address and configured attributes of each resource in a module, recursively."""
    module = _Module() if value is None else convert_json(value, _Module)
    for resource in module.resources:
        yield prefix + resource.address, frozenset(resource.expressions)
    for name, call in module.module_calls.items():
        yield from _iter_configured_attributes(call.get("module"), f"{prefix}module.{name}.")
