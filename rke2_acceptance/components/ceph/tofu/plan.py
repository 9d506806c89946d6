"""The saved plan that gives the gateway its leg into the Ceph network (runbook, F0).

Plans hold the variables, passwords among them: what is read here is never evidence.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple

from msgspec import UNSET, Meta, field

from rke2_acceptance.components.ceph.inventory_keys import require_inventory_key
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host import files
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

# An error is a paragraph of wrapped lines; of two that a file is no plan, the second says why.
_TOFU_ERROR: Final = re.compile(
    r"^Error: (?:.*^Plan read error: )?(?P<why>.+)", re.MULTILINE | re.DOTALL
)


class Change(JsonModel, frozen=True, rename=None):
    """What is done to a resource, and its attributes; None where the resource is not."""

    actions: Annotated[tuple[str, ...], Meta(min_length=1)]
    before: dict[str, Any] | None = None
    after: dict[str, Any] | None = None
    after_unknown: Any = None  # true in the place of each attribute known after the apply only
    importing: Any = None

    @property
    def is_noop(self) -> bool:
        """It changes nothing: a data source is read, an ephemeral resource opened."""
        return self.actions in {("no-op",), ("read",), ("open",)}


class Resource(JsonModel, frozen=True, rename=None):
    """What is planned for one resource, or what was found to have drifted."""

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
    """A saved plan, with host and name of its file."""

    location: str
    sha256: str
    errored: bool  # or changes were left for later: more may be missing
    changes: tuple[Resource, ...]
    drift: tuple[Resource, ...]
    variables: dict[str, Any]
    configured_attributes: Mapping[
        str, frozenset[str]
    ]  # the attributes that are set, by address without keys

    def get_changes(self, address: str) -> tuple[Change, ...]:
        """What is planned for the resource of that address."""
        return tuple(each.change for each in self.changes if each.address == address)


class TofuPlans(Observer):
    """The saved plan."""

    @query
    def saved_plan(self) -> Query[TofuPlan]:
        """The plan that the inventory names, if its file stays the same while it is read."""
        tofu = require_inventory_key(self.cluster.tofu, "tofu:", self.cluster)
        host = WORKSTATION if tofu.on_workstation else self.cluster.bastion.name
        # The shell does not expand `~` behind an `=`.
        chdir = re.sub(r"^~/", '"$HOME"/', files.quote_path(tofu.chdir))
        command = (
            f"{files.quote_path(tofu.program)} -chdir={chdir} show -no-color -json {tofu.plan}"
        )
        path = f"{tofu.chdir}/{tofu.plan}"
        digest = self.command_on(host, f"sha256sum {files.quote_path(path)}")
        first, show = yield (
            digest,
            HostCommand(host, command, self.cluster.limits.kubectl, secret=True),
        )
        sha256 = parse_stdout(require_success(first), files.parse_sha256sum)
        if require_executed(show).rc != 0:
            match = _TOFU_ERROR.search(show.stderr_text)
            why = excerpt(" ".join((match["why"] if match else show.stderr_text).split()))
            seen = f"OpenTofu cannot show {tofu.plan} (rc {show.rc})"
            look = f"plan again in {tofu.chdir} with {tofu.program}"
            raise InconclusiveError(Finding(seen, where=host, details=[why], hint=look))
        # A plan holds passwords, so that no piece of it is quoted.
        plan = parse_stdout(
            show, lambda t: parse_tofu_plan(t, f"{host}:{path}", sha256), quote=False
        )
        if parse_stdout(require_success((yield Uncached(digest))), files.parse_sha256sum) != sha256:
            seen = f"{tofu.plan} was replaced while it was read"
            raise InconclusiveError(Finding(seen, where=host, hint="wait until nobody plans"))
        return plan


def parse_tofu_plan(text: str, location: str = "", sha256: str = "") -> TofuPlan:
    """`tofu show -json PLAN`, in format 1.x."""
    root = as_json(_Document)(text)
    if root.planned_values is UNSET:
        raise ParseError("no planned_values: it describes no plan")
    # A list that is there is believed, whatever is said of the whole.
    deferred = convert_json(root.deferred_changes or [], list[Any])
    return TofuPlan(
        location,
        sha256,
        root.errored or not root.complete or bool(deferred),
        root.resource_changes or (),
        root.resource_drift or (),
        {name: each.get("value") for name, each in root.variables.items()},
        dict(_iter_configured_attributes(root.configuration.get("root_module"), "")),
    )


def _iter_configured_attributes(value: object, prefix: str) -> Iterator[tuple[str, frozenset[str]]]:
    module = _Module() if value is None else convert_json(value, _Module)
    for each in module.resources:
        yield prefix + each.address, frozenset(each.expressions)
    for name, call in module.module_calls.items():
        yield from _iter_configured_attributes(call.get("module"), f"{prefix}module.{name}.")
