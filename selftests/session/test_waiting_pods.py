"""A gate's card begins with the pod that crashes, and not with one that only waits."""

from types import SimpleNamespace

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.records.applylog.explanations import Explanation
from rke2_acceptance.session.examining import Examiner


def test_a_waiting_pod_is_reported_after_a_crashing_pod_on_the_same_node(monkeypatch):
    names = ["argocd/controller", "argocd/redis", "argocd/server"]
    findings = [
        Finding(f"{name} is not Ready", where="agent-1", subjects=[Subject(Kind.POD, name)])
        for name in names
    ]
    rows = [
        Explanation(
            f"pod {name}",
            findings=(findings[0].id,),
            chain=(f"pod {name}",),
            is_waiting=name != "argocd/redis",
        )
        for name in names
    ]
    reported = []
    attempt = SimpleNamespace(
        gate=SimpleNamespace(symptom_of=()),
        get_findings=lambda _error: list(findings),
        set_findings=lambda _error, revised: reported.extend(revised),
    )
    monkeypatch.setattr(Examiner, "_explain_gate", lambda *_args, **_options: rows)
    Examiner(SimpleNamespace())._explain_gate_failure(attempt, AssertionError())
    assert reported == [findings[1], findings[0], findings[2]]
