"""Generates docs/findings.md from the catalogue of findings; run it with `make docs`."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from docs.scripts.markdown import format_sentence
from rke2_acceptance.cluster.inventory.health_checks import CHECKS, Check
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.common.findings.catalog import (
    DEFAULT_LIMIT,
    CatalogEntry,
    list_codes,
    load_catalog,
)
from rke2_acceptance.components.nodes.start_rules.host_rules import HOST_RULES

TARGET = Path(__file__).parents[1] / "findings.md"
_PAGE_HEADER = """\
<!-- `make docs` generates this page with docs/scripts/finding_list.py. -->

# Findings

Each code has its meaning and its repair, which `rke2-acceptance explain H11.memory` also prints.
`rke2-acceptance list checks` says what each check's PASS means.

- A finding that is marked **warning** does not fail its check. The mark **UNKNOWN** means that the
  check was inconclusive.
- The thresholds on this page are the defaults. To change one, set the key in parentheses in the
  inventory's [`limits`](limits.md), where times are in seconds unless the key names a unit.

The page begins with the health checks, in the order of their ids. After them come
[preflight](#preflight), [the host rules](#host-rules), [the network test](#the-network-test) and
[`backup verify`](#the-verification-of-a-backup).
"""
_HOST_RULES_HEADER = """\
## Host rules

These rules say whether a host can run RKE2. `preflight` applies them before RKE2's first start.
Upgrades, maintenance and restores apply some of them to running nodes, where a rule fails only if
RKE2 would certainly not start again.

Some rules warn instead of failing if RKE2 may work despite the problem. For example, a missing
default route is only a warning if `node-ip` is set. If the suite cannot read what a rule needs, it
reports the rule as not checked, which does not stop an upgrade or maintenance.

The rules do not report swap, disabled IP forwarding, or kernel modules that are installed but not
loaded, because RKE2 copes with them. fapolicyd is not reported either, because RKE2's installer
adds exceptions for RKE2.
"""
HOST_RULE_HEADINGS = {
    (Level.FAIL, Level.FAIL): "Rules that fail on new hosts and on running nodes",
    (Level.FAIL, Level.WARN): "Rules that fail on new hosts, and warn on running nodes",
    (Level.FAIL, None): "Rules that fail, and apply only to new hosts",
    (Level.WARN, Level.WARN): "Rules that warn on new hosts and on running nodes",
    (Level.WARN, None): "Rules that warn, and apply only to new hosts",
}
"""The heading for the levels of a rule before the first start and on a running node."""
_MARKS = {
    DEFAULT_LIMIT: "",
    "There is no threshold.": "",
    "There is no threshold, and it only warns.": " (**warning**)",
    "It only warns.": " (**warning**)",
    "There is no threshold: the result is UNKNOWN.": " (**UNKNOWN**)",
}
"""The limits that the page's introduction explains, and the marks that stand for them."""
_MAX_REPEATED_WORDS = 13
"""A longer text is printed only once. For a shorter one, a reference would save nothing."""
_LARGER_UNITS = {
    "900 s": "15 minutes",
    "3600 s": "one hour",
    "43200 s": "12 hours",
    "86400 s": "24 hours",
    "100000000 bytes": "100 MB",
}
_PROSE_FORMS = {
    r"^It fails, but only warns": "The check only warns",
    r"^It (warns|fails|only warns|is UNKNOWN)": r"The check \1",
    r", it (warns|only warns)": r", the check \1",
    r"^Exactly one server must hold it": "Exactly one server must hold the address",
}
"""Replacements that give a limit an explicit subject, applied in this order.

`explain` prints a limit in a labelled row. On the page, the limit follows the finding's meaning,
where "it" would seem to refer to the pod or the certificate of the previous sentence.
"""


def render() -> str:
    """Return the page, with a section for each health check and each other kind of run."""
    first_codes: dict[str, str] = {}
    blocks = [_PAGE_HEADER]
    for check in CHECKS:
        blocks += _render_section(f"{check.id} {check.name}", check.codes, first_codes)
    shared_codes = [code for code in load_catalog() if "." not in code]
    blocks += _render_section("Any health check", shared_codes, first_codes)
    blocks += _render_section("Preflight", list_codes("preflight"), first_codes)
    blocks += _render_host_rules()
    blocks += _render_section(
        "The network test", list_codes("network"), first_codes, default_code="network.blocked"
    )
    blocks += _render_section("The verification of a backup", list_codes("backup"), first_codes)
    return "\n".join(blocks)


def format_anchor(check: Check) -> str:
    """Return the anchor of a health check's section."""
    return f"#{check.id.lower()}-{check.name}"


def _render_section(
    title: str, codes: Iterable[str], first_codes: dict[str, str], default_code: str = ""
) -> Iterator[str]:
    """Yield the heading and the entries of a section.

    Args:
        title: The heading.
        codes: The codes of its findings.
        first_codes: For each limit and repair that the page already has, the code that has it.
        default_code: A code whose limit most others share. It is printed once, under the heading.
    """
    yield f"## {title}\n"
    omitted_limits = set(_MARKS)
    if default_code:
        default = load_catalog()[default_code]
        omitted_limits.add(default.limit)
        yield f"{_format_limit(default)}\n"
    for code in codes:
        entry = load_catalog()[code]
        description = entry.meaning
        if entry.limit not in omitted_limits:
            limit = _format_limit(entry)
            earlier_code = _find_earlier_code(limit, code, first_codes)
            if earlier_code and entry.limit_names:
                limit = f"The thresholds are the same as for `{earlier_code}`."
            description += f" {limit}"
        repair = entry.repair
        if earlier_code := _find_earlier_code(repair, code, first_codes):
            repair = f"Repair it as for `{earlier_code}`."
        mark = _MARKS.get(entry.limit, "")
        yield f"**`{code}`**{mark}: {description}\n\n- {repair}\n"


def _find_earlier_code(text: str, code: str, first_codes: dict[str, str]) -> str | None:
    """Record a code's text, and return the earlier code to refer to instead of repeating it."""
    first_code = first_codes.setdefault(text, code)
    if first_code != code and len(text.split()) > _MAX_REPEATED_WORDS:
        return first_code
    return None


def _render_host_rules() -> Iterator[str]:
    """Yield the section of the host rules, which groups them by their levels."""
    yield _HOST_RULES_HEADER
    for levels, heading in HOST_RULE_HEADINGS.items():
        yield f"### {heading}\n"
        for code, rule in HOST_RULES.items():
            if (rule.before_start, rule.running) == levels:
                meaning = format_sentence(rule.summary)
                yield f"**`preflight.{code}`**: {meaning}\n\n- {rule.repair}\n"


def _format_limit(entry: CatalogEntry) -> str:
    """Return the default limit as prose, in readable units, followed by its keys."""
    text = entry.format_limit(Limits())
    for value, converted in _LARGER_UNITS.items():
        text = re.sub(rf"\b{value}\b", converted, text)
    for pattern, replacement in _PROSE_FORMS.items():
        text = re.sub(pattern, replacement, text)
    keys = ", ".join(f"`{name}`" for name in entry.limit_names)
    return f"{text} ({keys})" if keys else text


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
