"""The descriptions of the findings of `preflight`, for `explain`."""

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.common.findings.catalog import CatalogEntry, list_codes, load_catalog
from rke2_acceptance.components.nodes.start_rules.host_rules import HOST_RULES

_LIMITS = {
    Level.FAIL: "It fails, but only warns if RKE2 may work despite the problem.",
    Level.WARN: "It only warns.",
}


def load_preflight_catalog() -> dict[str, CatalogEntry]:
    """Return the entries by code, first those of the host rules."""
    entries = {
        f"preflight.{code}": CatalogEntry(
            frozenset(), rule.summary, rule.repair, limit=_LIMITS[rule.before_start]
        )
        for code, rule in HOST_RULES.items()
    }
    return entries | {code: load_catalog()[code] for code in list_codes("preflight")}
