"""Collects the queries of the selected checks, so that they can be sent at once."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.identity import build_identity_requests
from rke2_acceptance.health.rolls import OpenRoll
from rke2_acceptance.inventory.health.catalog import CHECKS, explain_left_out

if TYPE_CHECKING:
    from collections.abc import Collection

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Request


def collect_requests(cluster: Cluster, check_ids: Collection[str]) -> list[Request]:
    """Return the first requests of those checks, of the identity and of the roll, each once."""
    requests = [*build_identity_requests(cluster), *OpenRoll.find.first_requests(cluster)]
    applicable = {key for key in check_ids if not explain_left_out(cluster, key)}
    for module in dict.fromkeys(check.module for check in CHECKS if check.id in applicable):
        requests += import_module(f"{__package__}.checks.{module}").list_requests(cluster)
    return list(dict.fromkeys(requests))
