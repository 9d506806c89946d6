"""Judges Leases without trusting any clock, for a run that cannot read the nodes' clocks."""

from collections.abc import Collection
from datetime import datetime
from time import sleep
from typing import Final, cast

from rke2_acceptance.cluster.queries.kube.lists import get_first_page, get_objects, read_pages
lazy from rke2_acceptance.cluster.queries.kube.nodes import Lease
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.operations.health.context import HealthContext

_READINGS: Final = 4
_WATCHED_SHARE: Final = 1 / 3
"""A holder renews four times or more within the age at which its Lease counts as stale."""


def get_read_time(ctx: HealthContext, kind: type[Lease]) -> datetime:
    """Return when the Leases were read, by the API server's clock if the run has no SSH."""
    return get_first_page(ctx, kind.path).at + ctx.cluster.clock_offset


def observe_renewals(
    ctx: HealthContext, kind: type[Lease], names: Collection[str], max_age: float
) -> dict[str, bool]:
    """Return, for each Lease with an implausible date, whether it is being renewed.

    A holder dates its Lease by its own clock, so only a second reading tells a wrong clock from a
    dead holder. The result is empty over SSH, where the holder's clock is read instead.
    """
    if not ctx.cluster.is_api_only or ctx.is_speculative:
        return {}
    read_at = get_read_time(ctx, kind)
    first = {
        lease.name: written
        for lease in get_objects(ctx, kind)
        if lease.name in names and (written := lease.spec.renew_time)
        if abs((read_at - written).total_seconds()) > max_age
    }
    renewals = dict.fromkeys(first, False)
    request = get_first_page(ctx, kind.path).request
    for _ in range(_READINGS):
        if all(renewals.values()):
            break
        sleep(max_age * _WATCHED_SHARE / _READINGS)
        page = cast("BatchClient", ctx.client).send_uncached(request)
        for lease in read_pages(ctx.client, page, kind):
            if lease.name in first and lease.spec.renew_time not in {None, first[lease.name]}:
                renewals[lease.name] = True
    return renewals
