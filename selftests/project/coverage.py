"""Which scenarios make each gate PASS, FAIL and UNKNOWN."""

import re
from collections import defaultdict

from rke2_acceptance.gates import GATES, Phase
from rke2_acceptance.lab.scenario import load_scenario
from selftests.project.tree import ROOT

SCENARIOS = ROOT / "lab" / "scenarios"
REHEARSAL = ROOT / ".ci" / "rehearse"
GREEN = ("PASS", "ATTESTED", "DEFERRED")
RED = ("FAIL", "UNKNOWN")


def verdicts():
    """Of each gate, by verdict, the scenarios that bring it about, by path without ending.

    A `healthy` file makes what its folder's scenarios speak of PASS, unless it says otherwise.
    """
    found = defaultdict(lambda: defaultdict(list))
    for folder in sorted({path.parent for path in SCENARIOS.rglob("*.yaml")}):
        files = {_name(path): load_scenario(path).expect for path in sorted(folder.glob("*.yaml"))}
        spoken = {_gate(key) for expect in files.values() for key in expect}
        for name, expect in files.items():
            if name.rpartition("/")[2].startswith("healthy"):
                for gate in spoken - {_gate(key) for key in expect}:
                    found[gate]["PASS"].append(name)
            for gate, verdict in dict.fromkeys((_gate(key), said) for key, said in expect.items()):
                found[gate][verdict].append(name)
    return found


def rehearsed():
    """The ids of the gates that the rehearsal decides."""
    said = REHEARSAL.read_text(encoding="utf-8")
    markers = set(re.findall(r"\bgate_[a-z0-9]+\b", said))
    if "destructive" in said:
        markers.add(Phase.F6.marker)
    return frozenset(gate.id for gate in GATES if gate.phase.marker in markers)


def missing():
    """Of each gate that lacks any, the kinds of verdict that nothing in the embedded lab shows."""
    by_gate, green = verdicts(), rehearsed()
    found = {}
    for gate in GATES:
        lacks = (
            [] if by_gate[gate.id].keys() & GREEN[gate.attested :] or gate.id in green else ["PASS"]
        )
        # What is stated by authorizing is never UNKNOWN: without, it is UNAUTHORIZED.
        wanted = RED if not gate.attested else () if gate.needs_authorization else ("UNKNOWN",)
        lacks += [verdict for verdict in wanted if not by_gate[gate.id].get(verdict)]
        if lacks:
            found[gate.id] = lacks
    return found


def _name(path):
    return str(path.relative_to(SCENARIOS).with_suffix(""))


def _gate(key):
    return key.partition("[")[0]
