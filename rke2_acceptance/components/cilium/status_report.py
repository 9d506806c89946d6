"""Parse the JSON report of `cilium status`."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from msgspec import structs

from rke2_acceptance.queries.json_models import JsonModel, as_json

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_REQUEST_FAILED: Final = re.compile(
    r'context canceled|deadline exceeded|(?:Get|Post) "http|dial tcp|Unauthorized|forbidden'
    r"|provide credentials|rate limiter|etcdserver:|the server (?:is|was|has)|\bEOF\b"
)
"""Errors that are about the CLI's own requests to the API, and say nothing about Cilium."""


class PodCounts(JsonModel, frozen=True, rename="pascal"):
    """The pod counts that a DaemonSet or Deployment reports."""

    desired: int
    ready: int
    available: int


class ReportedProblems(JsonModel, frozen=True, rename="pascal"):
    """The errors and warnings that the CLI reports for one pod or for a whole component."""

    errors: list[Any] | None = None
    warnings: list[Any] | None = None
    disabled: bool = False


class CiliumStatusReport(JsonModel, frozen=True, rename="lower"):
    """The report by component, with `errors` also by pod. Empty maps are null or missing."""

    errors: dict[str, dict[str, ReportedProblems] | None] | None
    pod_state: dict[str, PodCounts] | None = None
    cilium_status: dict[str, Any] | None = None
    cilium_endpoints: dict[str, Any] | None = None
    collection_errors: list[Any] | None = None

    @property
    def is_complete(self) -> bool:
        """Return whether the CLI collected everything that it requested."""
        return not self.collection_errors

    @property
    def problems(self) -> list[tuple[str, str, ReportedProblems]]:
        """Return each entry of `errors` as (component, pod, problems).

        An entry for a whole component has the component's name in place of the pod's.
        """
        by_component = (self.errors or {}).items()
        return [(name, *entry) for name, pods in by_component for entry in (pods or {}).items()]

    @property
    def pod_counts(self) -> list[tuple[str, PodCounts]]:
        """Return each component's name with its pod counts."""
        return list((self.pod_state or {}).items())


parse_cilium_status = as_json(CiliumStatusReport)
"""Parse the output of `cilium status -o json` (cilium-cli v0.19)."""


def separate_collection_errors(status: CiliumStatusReport, *, failed: bool) -> CiliumStatusReport:
    """Move the CLI's own failed requests from `errors` to `collection_errors`."""
    uncollected = list(status.collection_errors or ([{}] if failed else []))
    incomplete, errors = bool(uncollected), dict[str, Any]()
    for component, pod, problems in status.problems:
        cilium_errors: list[Any] = []
        for error in problems.errors or ():
            # Further lines are the agent's own log.
            text = "".join(iter_error_messages([error])).partition("\n")[0]
            if incomplete and (not text or _REQUEST_FAILED.search(text)):
                continue
            (uncollected if "context canceled" in text else cilium_errors).append(error)
        errors.setdefault(component, {})[pod] = structs.replace(problems, errors=cilium_errors)
    return structs.replace(status, errors=errors, collection_errors=uncollected)


def iter_error_messages(errors: Iterable[Any]) -> Iterator[str]:
    """Yield the text of each error. Older CLIs print most errors as `{}`, without one."""
    for error in errors:
        match error:
            case str(text) | {"ErrStatus": {"message": str(text)}}:
                yield text
