"""Reads settings from the infrastructure checkout whose main is ahead.

The playbooks of phase F can run from the workstation or from the bastion, so an operator may have
pulled a merged change into only one of the two checkouts. A checkout's "main" is the newest commit
of origin/main that its HEAD contains. An unmerged branch therefore does not put it ahead.
"""

import re
import shlex
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import NO_HINT, Finding, Findings, Fix, Level
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.host.git import parse_commit_id
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown
from rke2_acceptance.cluster.queries.requests import WORKSTATION
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    parse_stdout,
    require_executed,
    require_known,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.small_file import decode_text
from rke2_acceptance.components.preconditions.checkouts import (
    REVIEWED_REF,
    CheckoutLocation,
    NoCheckout,
    get_bastion_checkout_location,
    query_checkout,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_PATH_NOT_IN_COMMIT: Final = re.compile(r"does not exist in|exists on disk, but not in")


@dataclass(frozen=True, slots=True)
class CheckoutSettings[T]:
    """What was read from one checkout.

    Attributes:
        location: The checkout. Its `commit` is the checkout's main.
        settings: What was read, or None if the checkout has none of the settings.
        has_main: False if the checkout has no origin/main, so that its HEAD stands in for it.
    """

    location: CheckoutLocation
    settings: T | Unknown | None
    has_main: bool = True


@dataclass(frozen=True, slots=True)
class NewestCheckout[T]:
    """The checkout whose settings count, and the other one if it could be read.

    Attributes:
        findings: A warning if the other checkout is behind or was not checked, or an UNKNOWN
            finding if neither is ahead and they disagree. The gate must report these.
    """

    newest: CheckoutSettings[T]
    other: CheckoutSettings[T] | None = None
    findings: Findings = ()


def list_checkout_locations(cluster: Cluster) -> list[CheckoutLocation]:
    """Return the bastion's checkout, and the workstation's if the inventory names one."""
    locations = [get_bastion_checkout_location(cluster)]
    if path := cluster.controller.get("infrastructure"):
        locations.append(replace(locations[0], host=WORKSTATION, path=str(path)))
    return locations


def query_newest_checkout[T](
    observer: Observer, read: Callable[[CheckoutLocation], Query[T | None]], default_host: str
) -> Query[NewestCheckout[T]]:
    """Read the settings from both checkouts, and choose the checkout whose main is ahead.

    Args:
        observer: Provides the inventory.
        read: Returns a checkout's settings, or None if it has none. The results are compared.
        default_host: The host whose checkout counts if both are at the same commit.

    Raises:
        InconclusiveError: There is no checkout, or Git cannot read the default one.
    """
    locations = list_checkout_locations(observer.cluster)
    locations.sort(key=lambda location: location.host != default_host)
    results = yield [or_unknown(_read_checkout(observer, location, read)) for location in locations]
    existing = [result for result in results if not isinstance(result, NoCheckout)]
    if not existing:
        raise InconclusiveError(results[0].finding)
    default = require_known(existing[0])
    if len(existing) == 1:
        return NewestCheckout(default)
    other = existing[1]
    if isinstance(other, Unknown):
        message = (
            f"only the checkout on {default.location.host} was read; the one on "
            f"{locations[1].host} was not checked, and may be ahead"
        )
        warning = Finding(message, details=[Finding(other.reason).observed], level=Level.WARN)
        return NewestCheckout(default, findings=(warning,))
    return (yield from _choose_checkout(observer, default, other))


def read_committed_file(
    observer: Observer,
    location: CheckoutLocation,
    path: str,
    revision: str = "HEAD",
    *,
    allow_utf16: bool = False,
) -> Query[str | None]:
    """Return the text of a file at a revision, or None if the revision does not contain it."""
    request = location.build_git_command(observer, f"show {revision}:{shlex.quote(path)}")
    # Someone may have committed a secret, so the file is never saved as evidence.
    output = require_executed((yield replace(request, secret=True, is_batched=True)))
    if output.rc != 0 and _PATH_NOT_IN_COMMIT.search(output.stderr_text):
        return None
    require_success(output)
    if allow_utf16 and not output.cut:
        with suppress(UnicodeDecodeError):
            return decode_text(output.stdout)
    return output.text


def _read_checkout[T](
    observer: Observer,
    location: CheckoutLocation,
    read: Callable[[CheckoutLocation], Query[T | None]],
) -> Query[CheckoutSettings[T] | NoCheckout]:
    """Return the main and the settings of one checkout, or `NoCheckout` if it does not exist."""
    result = yield location.build_git_command(observer, f"merge-base HEAD {REVIEWED_REF}")
    commit = value_or_unknown(
        lambda: observer.or_placeholder(
            lambda: parse_stdout(require_success(result), parse_commit_id), "<main>"
        )
    )
    has_main = not isinstance(commit, Unknown)
    if not has_main:
        # A host that does not answer is not asked again.
        require_executed(result)
        checkout = yield from query_checkout(observer, location)
        if isinstance(checkout, NoCheckout):
            return checkout
        commit = checkout.head
    location = replace(location, commit=require_known(commit))
    settings = yield or_unknown(read(location))
    return CheckoutSettings(location, settings, has_main)


def _choose_checkout[T](
    observer: Observer, default: CheckoutSettings[T], other: CheckoutSettings[T]
) -> Query[NewestCheckout[T]]:
    """Return the checkout whose main contains the other's, with a finding if the two differ."""
    if observer.or_placeholder(
        lambda: default.location.commit == other.location.commit, placeholder=False
    ):
        return NewestCheckout(default, other)
    for ahead, behind in ((default, other), (other, default)):
        is_ahead = yield from _contains_commit(observer, ahead.location, behind.location.commit)
        # Without origin/main, nothing shows that the other checkout's newer commits are reviewed.
        if is_ahead and (ahead is default or ahead.has_main):
            message = (
                f"the checkout on {ahead.location.host} was read, because the one on "
                f"{behind.location.host} is behind; pull main before you run a playbook there"
            )
            warning = Finding(message, level=Level.WARN)
            return NewestCheckout(ahead, behind, (warning,))
    disagree = other.settings is not None and other.settings != default.settings
    consequence = (
        "their settings differ" if disagree else f"the one on {default.location.host} was read"
    )
    finding = Finding(
        f"neither checkout's main is known to contain the other's, and {consequence}",
        details=[f"{item.location} is at {item.location.commit[:12]}" for item in (default, other)],
        hint=_build_pull_hint(default.location, other.location) if disagree else NO_HINT,
        level=Level.UNKNOWN if disagree else Level.WARN,
    )
    return NewestCheckout(default, other, (finding,))


def _contains_commit(observer: Observer, location: CheckoutLocation, commit: str) -> Query[bool]:
    """Return whether Git confirms that the checkout's main descends from the commit."""
    arguments = f"merge-base --is-ancestor {commit} {location.commit}"
    result = yield location.build_git_command(observer, arguments)
    return observer.or_placeholder(lambda: require_executed(result).rc == 0, placeholder=False)


def _build_pull_hint(*locations: CheckoutLocation) -> Fix:
    """Return the commands that update these checkouts."""
    return Fix(
        "\n".join(
            f"on {location.host}: git -C {quote_path(location.path)} pull --ff-only origin main"
            for location in locations
        )
    )
