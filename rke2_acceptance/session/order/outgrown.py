"""Before a drill, what it stands on is asked again of the nodes that have joined since."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.gates import Phase
from rke2_acceptance.session.batch import body_of
from rke2_acceptance.session.marks import gate_of
from rke2_acceptance.session.order.prerequisites import names_needed

if TYPE_CHECKING:
    from rke2_acceptance.session.run import Run

DURING: Final = pytest.StashKey[Phase]()
"""The phase of the drill for which a gate is asked again."""


def ask_again(item: pytest.Item, run: Run) -> None:
    """Decide them now, each as a test of its own, unless the drill would not run anyway."""
    gate = gate_of(item)
    if gate is None or not gate.authorized or not run.drilling.means(gate):
        return
    counting = run.counting
    needed = map(counting.standing, names_needed(gate, None, run.cluster))
    if not all(each.holds or each.outgrown for each in needed):
        return
    for each in counting.unsure_below(gate):
        if not each.outgrown or item.session.shouldstop:
            continue
        test = body_of(each.key)
        again = pytest.Function.from_parent(item.parent, name=test.__name__, callobj=test)
        again.stash[DURING] = gate.phase
        if (each.gate, None, each.key) not in run.selected:
            run.selected.append((each.gate, None, each.key))
        item.session.testscollected += 1
        item.ihook.pytest_runtest_protocol(item=again, nextitem=item)
