"""The data for the cluster diagram: the state of each node, and which one holds the VIP."""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report.cards import FAILING_VERDICTS, CardStatus
from rke2_acceptance.report.findings import get_record_findings
from rke2_acceptance.report.run_summary import list_vip_holders

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.report.cards import Card

_MAX_NODE_BOXES: Final = 18
NodeBox = tuple[str, str, str, bool]
"""A node's name, its state as a CSS class and as text, and whether it holds the VIP."""


def build_node_boxes(
    nodes: Mapping[str, Sequence[str]], records: Sequence[GateRecord], cards: Sequence[Card]
) -> Iterator[tuple[str, list[NodeBox]]]:
    """Yield each role with the boxes of its nodes.

    If a role has very many nodes, the unhealthy ones come first and the rest are only counted.
    """
    states: dict[str, tuple[str, str]] = {}
    vip: list[str] = []
    for record in sorted(records, key=lambda candidate: candidate.started):
        vip = list_vip_holders(record) if "vip" in record.facts else vip
        reachable = {
            str(entry.get("host")) for entry in record.evidence if not entry.get("unanswered")
        }
        for host in (str(entry.get("host")) for entry in record.evidence):
            states[host] = (
                ("ok", "reachable") if host in reachable else ("unreachable", "unreachable")
            )
    for card in reversed(cards):
        if card.status is CardStatus.FROZEN:
            vip = []
            states |= dict.fromkeys(nodes.get("control-plane", ()), ("FAIL", "FROZEN"))
            continue
        for record in (
            candidate for candidate in card.records if candidate.verdict in FAILING_VERDICTS
        ):
            locations = " ".join(
                finding.where or f"{record.node} {finding.observed}"
                for finding in get_record_findings(record)
            )
            for name in re.findall(r"[\w.-]*\w", locations):
                if states.get(name, ("",))[0] != "unreachable":
                    outcome = "failed" if record.verdict is Verdict.FAIL else "inconclusive"
                    states[name] = (
                        record.verdict,
                        f"{'a check' if '::' in record.gate else record.gate} {outcome}",
                    )
    for role, names in nodes.items():
        boxes = [(name, *states.get(name, ("none", "not queried")), name in vip) for name in names]
        if boxes[_MAX_NODE_BOXES:]:
            boxes.sort(key=lambda box: box[1] in {"ok", "none"})
            omitted = Counter(box[1:3] for box in boxes[_MAX_NODE_BOXES:])
            boxes[_MAX_NODE_BOXES:] = [
                (f"{count} more", *state, False) for state, count in omitted.items()
            ]
        yield role, boxes
