"""The checkouts from which the runbook is applied (gates 0.1 and 0.2)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from rke2_acceptance.components.preconditions.checkout import (
    Checkout,
    CheckoutLocation,
    NoCheckout,
    check_checkout_clean_and_reviewed,
    get_bastion_checkout_location,
    query_checkout,
)
from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Findings, check_all, combine_findings
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons, parse_or_unknown
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import WORKSTATION
from rke2_acceptance.queries.results import ParseError, Unknown, require_known

REQUIRED_ADR_FILES: Final = ("ADR-0004-rke2-api-endpoint.md", "ADR-0005-cilium-first-addon.md")
RKE2_ANSIBLE_ROLES: Final = ("rke2-server", "rke2-agent")


@dataclass(frozen=True, slots=True)
class CheckoutWithPaths:
    """A checkout on the controller, and the paths that were asked of it."""

    checkout: Checkout | NoCheckout
    paths: tuple[str, ...] | Unknown


class Checkouts(Observer):
    """The checkouts on the controller and the bastion."""

    @query
    def infrastructure(self) -> Query[CheckoutWithPaths]:
        """The one that the playbooks are run from, with the paths that its fix touched."""
        # Against its first parent, so that a merge commit shows what it brought.
        return self._query_checkout_with_paths(
            "infrastructure", "diff --name-only {commit}^1 {commit}"
        )

    @query
    def docs(self) -> Query[CheckoutWithPaths]:
        """The one of the design documents, with the paths that are checked out."""
        return self._query_checkout_with_paths("docs", "ls-tree -r --name-only HEAD")

    @query
    def bastion_checkout(self) -> Query[Checkout | NoCheckout]:
        """The one from which phases E to G are applied."""
        return query_checkout(self, get_bastion_checkout_location(self.cluster))

    @query
    def tofu_plan_checkout(self) -> Query[Checkout | NoCheckout]:
        """The one of the machine on which OpenTofu has planned."""
        if self.cluster.tofu and self.cluster.tofu.on_workstation:
            return (yield from self.infrastructure.subquery()).checkout
        return (yield from self.bastion_checkout.subquery())

    def _query_checkout_with_paths(self, name: str, git_arguments: str) -> Query[CheckoutWithPaths]:
        path, commit = self.cluster.controller.get(name), self.cluster.commits.get(name)
        if not (path and commit):
            keys = f"`controller: {{{name}: PATH}}` and `commits: {{{name}: COMMIT}}`"
            what = f"where the {name} checkout is and what it must contain"
            raise InconclusiveError(build_missing_setting_finding(self.cluster, what, keys))
        place = CheckoutLocation(WORKSTATION, str(path), commit)
        seen, paths = yield (
            query_checkout(self, place),
            place.build_git_command(self, git_arguments.format(commit=commit)),
        )
        return CheckoutWithPaths(seen, parse_or_unknown(paths, parse_git_paths))


def parse_git_paths(text: str) -> tuple[str, ...]:
    """Paths as Git lists them, one a line."""
    paths = tuple(text.splitlines())
    if not paths or not all(paths):
        raise ParseError("no list of paths")
    return paths


def check_required_adrs_merged(docs: CheckoutWithPaths) -> Findings:
    """The commit that merged both decisions is in HEAD, and so are both files."""
    at, found = docs.checkout, []
    if isinstance(at, NoCheckout):
        return (at.finding,)
    if at.contains_commit is False:
        said = f"the docs lack {at.location.commit}, which merged ADR-0004 and ADR-0005"
        found.append(at.location.build_finding(said, "pull --ff-only"))
    if not isinstance(docs.paths, Unknown):
        found += [
            at.location.build_finding(f"the docs have no decisions/{name}", f"log -- '*{name}'")
            for name in REQUIRED_ADR_FILES
            if not any(f"/{path}".endswith(f"/decisions/{name}") for path in docs.paths)
        ]
    return combine_findings(found, list_unknown_reasons(at.head, at.contains_commit, docs.paths))


def check_infrastructure_checkout(infrastructure: CheckoutWithPaths) -> Findings:
    """Clean, on the reviewed line, and the fix it must contain touches both roles."""
    return check_all(
        lambda: check_checkout_clean_and_reviewed(infrastructure.checkout),
        lambda: _check_fix_touches_both_roles(infrastructure),
    )


def _check_fix_touches_both_roles(infrastructure: CheckoutWithPaths) -> Findings:
    if (
        isinstance(infrastructure.checkout, NoCheckout)
        or infrastructure.checkout.contains_commit is False
    ):
        return ()
    place, fix = infrastructure.checkout.location, infrastructure.checkout.location.commit
    return tuple(
        place.build_finding(
            f"fix {fix} does not touch the tasks of role {role}", f"show {fix} --stat"
        )
        for role in RKE2_ANSIBLE_ROLES
        if not any(f"/{role}/tasks/" in f"/{path}" for path in require_known(infrastructure.paths))
    )
