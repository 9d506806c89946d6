"""Parse the JSON report of `cilium status`."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from msgspec import structs

from rke2_acceptance.asking.rows import Row, json_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_REQUEST_FAILED: Final = re.compile(
    r'context canceled|deadline exceeded|(?:Get|Post) "http|dial tcp|Unauthorized|forbidden'
    r"|provide credentials|rate limiter|etcdserver:|the server (?:is|was|has)|\bEOF\b"
)
"""Errors that are about the CLI's own requests to the API, and say nothing about Cilium."""


class Counts(Row, frozen=True, rename="pascal"):
    """Pods of a DaemonSet or Deployment, as its controller counts them."""

    desired: int
    ready: int
    available: int


class Trouble(Row, frozen=True, rename="pascal"):
    """What the CLI found wrong with one pod, or with the whole of a component."""

    errors: list[Any] | None = None
    warnings: list[Any] | None = None
    disabled: bool = False


class Status(Row, frozen=True, rename="lower"):
    """The report, by component; `errors` is then by pod. Empty maps are null or left out."""

    errors: dict[str, dict[str, Trouble] | None] | None
    pod_state: dict[str, Counts] | None = None
    cilium_status: dict[str, Any] | None = None
    cilium_endpoints: dict[str, Any] | None = None
    collection_errors: list[Any] | None = None

    @property
    def complete(self) -> bool:
        """Whether the CLI collected everything that it asked for."""
        return not self.collection_errors

    @property
    def troubles(self) -> list[tuple[str, str, Trouble]]:
        """Each entry of `errors`, with its component and its pod (or the component again)."""
        by_component = (self.errors or {}).items()
        return [(name, *entry) for name, pods in by_component for entry in (pods or {}).items()]

    @property
    def counts(self) -> list[tuple[str, Counts]]:
        """Each component, and its pods."""
        return list((self.pod_state or {}).items())


parse_status = json_of(Status)
"""`cilium status -o json` (cilium-cli v0.19)."""


def without_own_failures(status: Status, *, failed: bool) -> Status:
    """Move the CLI's own failed requests from `errors` to `collection_errors`."""
    uncollected = list(status.collection_errors or ([{}] if failed else []))
    incomplete, errors = bool(uncollected), dict[str, Any]()
    for component, pod, trouble in status.troubles:
        kept: list[Any] = []
        for error in trouble.errors or ():
            # Further lines are the agent's own log.
            text = "".join(error_texts([error])).partition("\n")[0]
            if incomplete and (not text or _REQUEST_FAILED.search(text)):
                continue
            (uncollected if "context canceled" in text else kept).append(error)
        errors.setdefault(component, {})[pod] = structs.replace(trouble, errors=kept)
    return structs.replace(status, errors=errors, collection_errors=uncollected)


def error_texts(errors: Iterable[Any]) -> Iterator[str]:
    """Yield the text of each error. Older CLIs print most errors as `{}`, without one."""
    for each in errors:
        match each:
            case str(text) | {"ErrStatus": {"message": str(text)}}:
                yield text
