"""What `abandon` says about the cluster that it leaves behind."""

from types import SimpleNamespace

from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
from rke2_acceptance.session.rolls.command import run_abandon
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import TARGET, serve_roll


def test_abandon_removes_the_label_and_lists_cordoned_and_mixed_nodes(tmp_path):
    change = {"metadata": {"labels": {RELEASE_LABEL: "test"}}, "spec": {"unschedulable": True}}
    with serve_roll(tmp_path, nodes=4) as lab:
        lab.open_roll(gates=())
        lab.record(EventType.RESERVED, "rke-cp02")
        lab.apply(
            fault("node-upgraded", version=TARGET, node="rke-cp01"),
            {"objects": [{"kind": "Node", "name": "rke-cp02", "merge": change}]},
        )
        notes = []
        run = SimpleNamespace(
            cluster=lab.cluster,
            client=lab.client,
            notes=notes,
            add_note=notes.append,
            record_fact=lambda *_: None,
            log_step=lambda *_, **__: None,
        )
        run_abandon(
            SimpleNamespace(
                run=run,
                roll=lab.roll,
                record=lab.record,
                request=SimpleNamespace(reason="no time"),
                run_check=lambda *arguments: arguments[-1](),
            )
        )
    assert not lab.roll.is_open
    assert notes == [
        "not passed, and possibly still being changed: rke-cp02",
        f"removed the label {RELEASE_LABEL} from rke-cp02",
        "still cordoned: rke-cp02",
        f"mixed versions: {TARGET} on rke-cp01",
        "mixed versions: v1.36.3+rke2r1 on rke-cp02, rke-cp03, rke-platform01",
    ]
