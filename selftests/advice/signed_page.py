"""What must be true of the rows and the approval after each step of the state machine."""

import html

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GateScope, Phase, get_gate
from rke2_acceptance.records.applylog.state.done_progress import CriterionState


def assert_rows_have_seen_changes(world, standing):
    """Assert that no met row rests on a reading from before an upgrade or a replacement."""
    met = (item for item in standing.progress.items if item.state is CriterionState.MET)
    for proof in (proof for item in met for proof in item.evidence):
        gate, record = get_gate(proof.gate), proof.record
        if gate.drill or gate.creates or record.verdict is not Verdict.PASS:
            continue
        assert gate.phase is not Phase.C or record.seq > world.upgraded, (
            f"a row rests on {proof.key} from before the upgrade"
        )
        for name, seq in world.replaced.items():
            is_server = world.cluster.node(name) in world.cluster.control_planes
            phases = {Phase.B, Phase.C, Phase.D} if is_server else {Phase.D}
            has_read_it = gate.phase in phases or gate.covered_role is GateScope.WORKER
            assert not (has_read_it and record.node in {None, name} and record.seq < seq), (
                f"a row rests on {proof.key} from before the replacement of {name}"
            )


def assert_approval_is_shown(world, standing, screen, done_text):
    """Assert that the page and `log dod` have the approval, and which rows have changed."""
    signature = html.unescape(screen.partition('class="signature"')[2])
    done_text = " ".join(done_text.partition("\n\n")[2].split())
    for words in ("approved by lead", "changed since:", "another cluster runs here now"):
        in_dod = words in done_text.lower().partition("rows met")[0]
        assert (words in signature.lower()) is in_dod, f"only one view says: {words}"
    if world.approved is None:
        assert "Lead" not in signature or "another cluster" in signature, "an approval counts"
        return
    for row in standing.rows:
        has_changed = row.label != world.approved[row.claim]
        assert (f'changed since: "{row.claim}" is' in done_text) is has_changed, row.claim
