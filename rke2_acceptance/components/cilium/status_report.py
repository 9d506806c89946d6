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
    """Pods of a DaemonSet or Deployment, as its controller counts them."""

    desired: int
    ready: int
    available: int


class ReportedProblems(JsonModel, frozen=True, rename="pascal"):
    """What the CLI found wrong with one pod, or with the whole of a component."""

    errors: list[Any] | None = None
    warnings: list[Any] | None = None
    disabled: bool = False


class CiliumStatusReport(JsonModel, frozen=True, rename="lower"):
    """The report, by component; `errors` is then by pod. Empty maps are null or left out."""

    errors: dict[str, dict[str, ReportedProblems] | None] | None
    pod_state: dict[str, PodCounts] | None = None
    cilium_status: dict[str, Any] | None = None
    cilium_endpoints: dict[str, Any] | None = None
    collection_errors: list[Any] | None = None

    @property
    def is_complete(self) -> bool:
        """Whether the CLI collected everything that it asked for."""
        return not self.collection_errors

    @property
    def problems(self) -> list[tuple[str, str, ReportedProblems]]:
        """Each entry of `errors`, with its component and its pod (or the component again)."""
        by_component = (self.errors or {}).items()
        return [(name, *entry) for name, pods in by_component for entry in (pods or {}).items()]

    @property
    def pod_counts(self) -> list[tuple[str, PodCounts]]:
        """Each component, and its pods."""
        return list((self.pod_state or {}).items())


parse_cilium_status = as_json(CiliumStatusReport)
"""`cilium status -o json` (cilium-cli v0.19)."""


def separate_collection_errors(status: CiliumStatusReport, *, failed: bool) -> CiliumStatusReport:
    """Move the CLI's own failed requests from `errors` to `collection_errors`."""
    uncollected = list(status.collection_errors or ([{}] if failed else []))
    incomplete, errors = bool(uncollected), dict[str, Any]()
    for component, pod, trouble in status.problems:
        kept: list[Any] = []
        for error in trouble.errors or ():
            # Further lines are the agent's own log.
            text = "".join(iter_error_messages([error])).partition("\n")[0]
            if incomplete and (not text or _REQUEST_FAILED.search(text)):
                continue
            (uncollected if "context canceled" in text else kept).append(error)
        errors.setdefault(component, {})[pod] = structs.replace(trouble, errors=kept)
    return structs.replace(status, errors=errors, collection_errors=uncollected)


def iter_error_messages(errors: Iterable[Any]) -> Iterator[str]:
    """Yield the text of each error. Older CLIs print most errors as `{}`, without one."""
    for each in errors:
        match each:
            case str(text) | {"ErrStatus": {"message": str(text)}}:
                yield text
