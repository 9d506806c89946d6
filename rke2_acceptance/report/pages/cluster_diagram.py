"""The picture of the cluster: each node by what was found of it, and who holds the VIP."""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report.cards import FAILING_VERDICTS
from rke2_acceptance.report.findings import get_record_findings
from rke2_acceptance.report.run_summary import list_vip_holders

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.report.cards import Card

_MAX_NODE_BOXES: Final = 18
NodeBox = tuple[str, str, str, bool]
"""Name, state, the same in words, and whether it holds the VIP."""


def build_node_boxes(
    nodes: Mapping[str, Sequence[str]], records: Sequence[GateRecord], cards: Sequence[Card]
) -> Iterator[tuple[str, list[NodeBox]]]:
    """By role; of very many nodes those that are not well, and how many there are of the rest."""
    found: dict[str, tuple[str, str]] = {}
    vip: list[str] = []
    for record in sorted(records, key=lambda each: each.started):
        vip = list_vip_holders(record) if "vip" in record.facts else vip
        answered = {str(each.get("host")) for each in record.evidence if not each.get("unanswered")}
        for host in (str(each.get("host")) for each in record.evidence):
            found[host] = ("ok", "answers") if host in answered else ("silent", "does not answer")
    for card in reversed(cards):
        if card.status == "FROZEN":
            vip = []
            found |= dict.fromkeys(nodes.get("control-plane", ()), ("FAIL", "FROZEN"))
            continue
        for record in (each for each in card.records if each.verdict in FAILING_VERDICTS):
            places = " ".join(
                each.where or f"{record.node} {each.observed}"
                for each in get_record_findings(record)
            )
            for name in re.findall(r"[\w.-]*\w", places):
                if found.get(name, ("",))[0] != "silent":
                    what = "fails" if record.verdict is Verdict.FAIL else "not decided"
                    found[name] = (
                        record.verdict,
                        f"{'a check' if '::' in record.gate else record.gate} {what}",
                    )
    for role, names in nodes.items():
        drawn = [(name, *found.get(name, ("none", "not asked")), name in vip) for name in names]
        if drawn[_MAX_NODE_BOXES:]:
            drawn.sort(key=lambda box: box[1] in {"ok", "none"})
            rest = Counter(box[1:3] for box in drawn[_MAX_NODE_BOXES:])
            drawn[_MAX_NODE_BOXES:] = [
                (f"{count} more", *state, False) for state, count in rest.items()
            ]
        yield role, drawn
