"""Generates docs/findings.md from the catalogue of findings; run it with `make docs`."""

from pathlib import Path

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.common.findings.catalog import CatalogEntry, list_codes, load_catalog
from rke2_acceptance.operations.preflight.catalog import load_preflight_catalog

TARGET = Path(__file__).parents[1] / "findings.md"
_PAGE_HEADER = """\
# Findings

Look up the code of a card here, or run `rke2-acceptance explain H11.memory`.
`make docs` generates this page from the catalogue of findings, with the default
[limits](limits.md). [Health](health.md#the-checks) has an index of its checks.
"""


def render() -> str:
    """Return the page, with a section for each health check and each other kind of run."""
    sections = {f"{check.id} {check.name}": list_codes(check.id) for check in CHECKS}
    sections["Any health check"] = [code for code in load_catalog() if "." not in code]
    preflight = load_preflight_catalog()
    entries = {**load_catalog(), **preflight}
    sections["Preflight"] = list(preflight)
    sections["The network test"] = list_codes("network")
    sections["The verification of a backup"] = list_codes("backup")
    return _PAGE_HEADER + "".join(
        f"\n## {title}\n" + "".join(_format_entry(code, entries[code]) for code in codes)
        for title, codes in sections.items()
    )


def _format_entry(code: str, entry: CatalogEntry) -> str:
    """Return the meaning, the limit and the repair of a finding."""
    keys = "".join(f" (`limits.{name}`)" for name in entry.limit_names)
    return (
        f"\n**`{code}`**: {entry.meaning}\n\n"
        f"- Limit: {entry.format_limit(Limits())}{keys}\n"
        f"- Repair: {entry.repair}\n"
    )


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
