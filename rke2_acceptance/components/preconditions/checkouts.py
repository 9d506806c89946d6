"""Checks of the checkouts from which the runbook is applied (gates 0.1 and 0.2)."""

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
from rke2_acceptance.queries.findings import Findings, Fix, check_all, combine_findings
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons, parse_or_unknown
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import WORKSTATION
from rke2_acceptance.queries.results import ParseError, Unknown, require_known

REQUIRED_ADR_FILES: Final = ("ADR-0004-rke2-api-endpoint.md", "ADR-0005-cilium-first-addon.md")
RKE2_ANSIBLE_ROLES: Final = ("rke2-server", "rke2-agent")


@dataclass(frozen=True, slots=True)
class CheckoutWithPaths:
    """A checkout on the workstation, and a list of paths that was queried from it."""

    checkout: Checkout | NoCheckout
    paths: tuple[str, ...] | Unknown


class Checkouts(Observer):
    """Queries about the checkouts on the workstation and the bastion."""

    @query
    def infrastructure(self) -> Query[CheckoutWithPaths]:
        """Return the playbooks' checkout, with the paths that the required commit changed."""
        # Comparing with the first parent also shows the changes that a merge commit brought in.
        return self._query_checkout_with_paths(
            "infrastructure", "diff --name-only {commit}^1 {commit}"
        )

    @query
    def docs(self) -> Query[CheckoutWithPaths]:
        """Return the checkout of the design documents, with the paths at its HEAD."""
        return self._query_checkout_with_paths("docs", "ls-tree -r --name-only HEAD")

    @query
    def bastion_checkout(self) -> Query[Checkout | NoCheckout]:
        """Return the bastion's checkout, from which phases E to G are applied."""
        return query_checkout(self, get_bastion_checkout_location(self.cluster))

    @query
    def tofu_plan_checkout(self) -> Query[Checkout | NoCheckout]:
        """Return the checkout on the machine where the OpenTofu plan was created."""
        if self.cluster.tofu and self.cluster.tofu.on_workstation:
            return (yield from self.infrastructure.subquery()).checkout
        return (yield from self.bastion_checkout.subquery())

    def _query_checkout_with_paths(self, name: str, git_arguments: str) -> Query[CheckoutWithPaths]:
        """Return the named workstation checkout, with the paths that a Git command lists."""
        path, commit = self.cluster.controller.get(name), self.cluster.commits.get(name)
        if not (path and commit):
            keys = f"`controller: {{{name}: PATH}}` and `commits: {{{name}: COMMIT}}`"
            description = f"where the {name} checkout is and what it must contain"
            raise InconclusiveError(build_missing_setting_finding(self.cluster, description, keys))
        location = CheckoutLocation(WORKSTATION, str(path), commit)
        checkout, paths = yield (
            query_checkout(self, location),
            location.build_git_command(self, git_arguments.format(commit=commit)),
        )
        return CheckoutWithPaths(checkout, parse_or_unknown(paths, parse_git_paths))


def parse_git_paths(text: str) -> tuple[str, ...]:
    """Parse a non-empty list of paths from Git, one per line."""
    paths = tuple(text.splitlines())
    if not paths or not all(paths):
        raise ParseError("not a list of paths")
    return paths


def check_required_adrs_merged(docs: CheckoutWithPaths) -> Findings:
    """Return findings unless HEAD contains both ADR files and the commit that merged them."""
    checkout, findings = docs.checkout, []
    if isinstance(checkout, NoCheckout):
        return (checkout.finding,)
    if checkout.contains_commit is False:
        message = f"the docs lack {checkout.location.commit}, which merged ADR-0004 and ADR-0005"
        findings.append(checkout.location.build_finding(message, Fix("pull --ff-only")))
    if not isinstance(docs.paths, Unknown):
        findings += [
            checkout.location.build_finding(
                f"the docs have no decisions/{name}", f"log -- '*{name}'"
            )
            for name in REQUIRED_ADR_FILES
            if not any(f"/{path}".endswith(f"/decisions/{name}") for path in docs.paths)
        ]
    return combine_findings(
        findings, list_unknown_reasons(checkout.head, checkout.contains_commit, docs.paths)
    )


def check_infrastructure_checkout(infrastructure: CheckoutWithPaths) -> Findings:
    """Return findings unless the checkout is clean, reviewed and has the fix to both roles."""
    return check_all(
        lambda: check_checkout_clean_and_reviewed(infrastructure.checkout),
        lambda: _check_fix_touches_both_roles(infrastructure),
    )


def _check_fix_touches_both_roles(infrastructure: CheckoutWithPaths) -> Findings:
    """Return a finding for each RKE2 role whose tasks the required commit does not change."""
    if (
        isinstance(infrastructure.checkout, NoCheckout)
        or infrastructure.checkout.contains_commit is False
    ):
        return ()
    location, fix = infrastructure.checkout.location, infrastructure.checkout.location.commit
    return tuple(
        location.build_finding(
            f"fix {fix} does not touch the tasks of role {role}", f"show {fix} --stat"
        )
        for role in RKE2_ANSIBLE_ROLES
        if not any(f"/{role}/tasks/" in f"/{path}" for path in require_known(infrastructure.paths))
    )
