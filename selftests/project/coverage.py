"""Determines which scenarios make each gate PASS, FAIL and UNKNOWN."""

import re
from collections import defaultdict

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import GATES, Phase
from selftests.project.tree import ROOT

SCENARIOS = ROOT / "rke2_acceptance" / "lab" / "scenarios"
REHEARSAL = ROOT / ".ci" / "rehearse"
PASSING = ("PASS", "ATTESTED", "DEFERRED")
NOT_PASSING = ("FAIL", "UNKNOWN")


def verdicts():
    """Return the names of the scenarios that cause each verdict, by gate and verdict.

    A `healthy` scenario counts as PASS for every gate that its directory's scenarios mention,
    unless it expects another verdict.
    """
    scenarios = defaultdict(lambda: defaultdict(list))
    for directory in sorted({path.parent for path in SCENARIOS.rglob("*.yaml")}):
        files = {
            _name(path): load_scenario(path).expect for path in sorted(directory.glob("*.yaml"))
        }
        mentioned = {_gate(key) for expect in files.values() for key in expect}
        for name, expect in files.items():
            if name.rpartition("/")[2].startswith("healthy"):
                for gate in mentioned - {_gate(key) for key in expect}:
                    scenarios[gate]["PASS"].append(name)
            for gate, verdict in dict.fromkeys(
                (_gate(key), expected) for key, expected in expect.items()
            ):
                scenarios[gate][verdict].append(name)
    return scenarios


def rehearsed():
    """Return the ids of the gates that the rehearsal runs."""
    script = REHEARSAL.read_text(encoding="utf-8")
    markers = set(re.findall(r"\bgate_[a-z0-9]+\b", script))
    if "destructive" in script:
        markers.add(Phase.F6.marker)
    return frozenset(gate.id for gate in GATES if gate.phase.marker in markers)


def missing():
    """Return the verdicts that no scenario or rehearsal produces, by gate."""
    by_gate, rehearsed_ids = verdicts(), rehearsed()
    missing_by_gate = {}
    for gate in GATES:
        missing_verdicts = (
            []
            if by_gate[gate.id].keys() & PASSING[gate.attested :] or gate.id in rehearsed_ids
            else ["PASS"]
        )
        # A gate that is attested through --authorize is UNAUTHORIZED without it, never UNKNOWN.
        wanted = (
            NOT_PASSING if not gate.attested else () if gate.needs_authorization else ("UNKNOWN",)
        )
        missing_verdicts += [verdict for verdict in wanted if not by_gate[gate.id].get(verdict)]
        if missing_verdicts:
            missing_by_gate[gate.id] = missing_verdicts
    return missing_by_gate


def _name(path):
    return str(path.relative_to(SCENARIOS).with_suffix(""))


def _gate(key):
    return key.partition("[")[0]
