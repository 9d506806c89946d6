"""Removing namespaces that a run made, with all that is in them, until they are seen to be gone.

What is not ours is never removed: a namespace is known by its UID, or by the label of the run.
"""

from __future__ import annotations

import shlex
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Wait, format_findings
from rke2_acceptance.queries.kube.namespaces import Namespace, Namespaces, build_namespace_path
from rke2_acceptance.queries.requests import KUBERNETES, HttpResponse, format_kube_request
from rke2_acceptance.queries.results import excerpt
from rke2_acceptance.sandbox.manifests import build_delete_request, describe_change_failure

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.drills.read_only_context import StepLogger

ADOPT_STEP_TITLE: Final = "adopt a tool's namespaces"
"""The step from which on a tool makes namespaces; its state `done` says that they are gone."""


def format_removal_title(name: str) -> str:
    """The step that removes that namespace; its state `done` says that it is gone."""
    return f"remove Namespace {name}"


@dataclass(frozen=True, slots=True)
class NamespaceToRemove:
    """A namespace of that run; without a UID its making was not answered, and its label tells."""

    name: str
    run: str
    uid: str | None

    def matches(self, namespace: Namespace) -> bool:
        """Whether what has that name now is the one that is meant."""
        return namespace.run_id == self.run if self.uid is None else namespace.uid == self.uid


@dataclass(frozen=True, slots=True)
class NamespaceAdoption:
    """A tool's own namespaces: those with that prefix, but for the UIDs that were there before."""

    prefix: str
    preexisting_uids: frozenset[str]

    def select_namespaces(
        self, namespaces: Iterable[Namespace], run: str
    ) -> list[NamespaceToRemove]:
        """Which of these namespaces the tool made, for this run."""
        new = (each for each in namespaces if each.uid not in self.preexisting_uids)
        return [
            NamespaceToRemove(it.name, run, it.uid) for it in new if it.name.startswith(self.prefix)
        ]


@dataclass
class NamespaceRemover:
    """Removes namespaces, several at once; a log that cannot be written never keeps it."""

    namespaces: Namespaces
    clear_cache: Callable[[], None]
    log: StepLogger
    wait: Wait
    _deletion_requested: set[str] = field(default_factory=set)
    _missing_once: set[str] = field(default_factory=set)
    _deleted: set[str] = field(default_factory=set)

    def remove(self, targets: Sequence[NamespaceToRemove]) -> None:
        """Remove them, and see them gone; else `InconclusiveError` says which, why, and how by hand."""
        limits, left = self.namespaces.cluster.limits, dict.fromkeys(targets, "not known")
        what = (
            f"{' and '.join(it.name for it in targets)} {'is' if len(targets) == 1 else 'are'} gone"
        )

        def look() -> bool:
            nonlocal left
            left = {each: why for each in left if (why := self._advance_deletion(each))}
            return not left

        if targets:
            with suppress(AssertionError):
                self.wait(
                    look,
                    bool,
                    within=limits.trial_removal,
                    every=limits.trial_poll,
                    description=what,
                )
        if left:
            raise InconclusiveError(
                format_findings(self._record_failure(each, why) for each, why in left.items())
            )

    def _get_namespace(self, target: NamespaceToRemove) -> Namespace | None:
        return self.namespaces.by_name.refresh(target.name)

    def _advance_deletion(self, target: NamespaceToRemove) -> str:
        """Look, and order the deletion of what does not go yet; empty once it is gone."""
        if target.name in self._deleted:
            return ""
        try:
            seen = self._get_namespace(target)
        except InconclusiveError as undecided:
            self.clear_cache()
            return str(undecided) or "not answered"
        if seen is not None and target.matches(seen):
            return (
                _describe_blockers(seen)
                if seen.terminating
                else self._request_deletion(target, seen.uid)
            )
        if target.uid is None and target.name not in self._missing_once:
            self._missing_once.add(target.name)
            return "the API did not answer when it was made, so it may still appear"
        self._deleted.add(target.name)
        self._log_step(target, state="done")
        return ""

    def _request_deletion(self, target: NamespaceToRemove, uid: str) -> str:
        request = build_delete_request(
            build_namespace_path(target.name), uid, self.namespaces.cluster.limits.kubectl
        )
        if target.name not in self._deletion_requested:
            self._deletion_requested.add(target.name)
            self._log_step(target, state="sending", uid=uid, command=format_kube_request(request))
        # Whatever is answered: the next look tells what became of it.
        answer = self.namespaces.client.refresh([request])[request]
        if isinstance(answer, HttpResponse) and answer.status >= HTTPStatus.BAD_REQUEST:
            return f"the API refuses with {describe_change_failure(answer)}"
        return "the API has it, and its deletion has not begun"

    def _record_failure(self, target: NamespaceToRemove, reason: str) -> str:
        self._log_step(target, state="failed", why=reason)
        return Finding(
            f"namespace {excerpt(target.name)} is not seen to be gone",
            details=[f"after {self.namespaces.cluster.limits.trial_removal:g} s: {reason}"],
            hint=f"remove it by hand: kubectl delete namespace {shlex.quote(target.name)}",
        )

    def _log_step(self, target: NamespaceToRemove, **fields: str) -> None:
        self.log(format_removal_title(target.name), host=KUBERNETES, of=target.run, **fields)


def _describe_blockers(namespace: Namespace) -> str:
    said = "; ".join(excerpt(each) for each in namespace.remaining if each)
    return said or "it is Terminating, and the API does not say what keeps it"
