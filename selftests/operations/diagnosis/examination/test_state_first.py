"""State comes before text, and the control plane's pods and failed Jobs are examined too."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.operations.diagnosis.examination import object_reader
from rke2_acceptance.operations.diagnosis.examination.chains import ObjectExaminer
from rke2_acceptance.operations.health.registry import require_health_check
from rke2_acceptance.records.applylog.explanations import Explanation, get_explanations
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.explanations import explain_health_rows
from rke2_acceptance.session.examining import Examiner
from selftests.operations.diagnosis.examination import test_objects
from selftests.operations.diagnosis.examination.test_objects import (
    CHECKS,
    DNS,
    ERROR,
    NO_API,
    NO_CNI,
    NODE,
    SYSTEM,
    condition,
    crash,
    crashing,
    event,
    log,
    pod,
    waiting,
)
from selftests.operations.health.harness import fault, merge

run_health = test_objects.run_health


def disable_kube_proxy(server="server-1"):
    arguments = {"rke2.io/node-args": '["server","--disable-kube-proxy","true"]'}
    return [
        merge("Node", {"metadata": {"annotations": arguments}}, name=server),
        fault("pods-missing", label="component=kube-proxy"),
    ]


NOT_READ = "services have not yet been read at least once, cannot construct envvars"
STATES = {
    "a newer kubelet": (
        [
            merge("Node", {"status": {"nodeInfo": {"kubeletVersion": "v1.99.0"}}}, name=NODE),
            pod("app", waiting("CreateContainerConfigError", NOT_READ)),
        ],
        "is newer than an API server",
    ),
    "a shared address": (
        [
            fault("node-reports-address", node=NODE, address="192.0.2.22"),
            *crash("k8s-app=canal", NO_API, node=NODE),
        ],
        "shares its address 192.0.2.22",
    ),
    "no kube-proxy": (
        [*disable_kube_proxy(), NO_CNI, *crash("k8s-app=canal", NO_API), *crash(DNS, NO_API)],
        "kube-proxy is disabled and canal does not replace it",
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize(("changes", "headline"), STATES.values(), ids=STATES)
def test_a_measured_state_heads_its_effects_but_not_another_failure(run_health, changes, headline):
    unrelated = [pod("other", crashing()), log("app=other")]
    (first, second), _ = run_health(*changes, *unrelated, checks=("H15", *CHECKS))
    assert headline in first.splitlines()[0]
    assert "effects: " in first
    assert ERROR in second


@pytest.mark.thorough
def test_a_disabled_kube_proxy_is_no_failure_while_the_network_works(run_health):
    cards, _ = run_health(*disable_kube_proxy(), checks=["H17"])
    assert cards == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("replacement", "suspect"),
    [("false", "cilium does not replace it"), ("true", "cannot reach the API through its Service")],
)
def test_ciliums_configuration_decides_what_is_missing(lab, replacement, suspect):
    explanations = []

    def examine(ctx):
        finding = Finding("failed", where="kube-system/cilium")
        explanations.extend(ObjectExaminer(object_reader.ObjectReader(ctx)).explain([finding]))

    config = {"data": {"kube-proxy-replacement": replacement}}
    changes = [
        *disable_kube_proxy("rke-cp01"),
        *crash("k8s-app=cilium", NO_API),
        merge("ConfigMap", config, namespace=SYSTEM, name="cilium-config"),
    ]
    lab._run({"H17": examine}, changes)
    assert suspect in explanations[0].suspect


@pytest.mark.thorough
def test_a_failed_connection_is_followed_to_the_pods_behind_its_address(run_health):
    cards, _ = run_health(
        pod("app", crashing()),
        log("app=app", "Error: lookup example.org on 10.43.0.10:53: server misbehaving"),
        log(DNS, "[ERROR] plugin/errors: 2 a. A: read udp 10.42.0.2:1->192.0.2.53:53: i/o timeout"),
        checks=["H17"],
    )
    assert "CoreDNS gets no answer" in cards[0]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("component", "change", "expected"),
    [
        (
            "kube-apiserver",
            event("Pod", "kube-apiserver-server-2", "Failed", ERROR),
            ERROR,
        ),
        (
            "kube-apiserver",
            log("component=kube-apiserver", "Error: unknown flag: --old", node="server-2"),
            "`kube-apiserver-arg`",
        ),
        (
            "etcd",
            log("component=etcd", '{"level":"fatal","msg":"walpb: crc mismatch"}', node="server-2"),
            "damaged",
        ),
    ],
)
def test_a_crash_looping_api_server_or_etcd_is_examined(run_health, component, change, expected):
    crash_loop = fault("pods-crash-loop", label=f"component={component}", node="server-2")
    (card,), _ = run_health(crash_loop, change, checks=["H17"])
    assert expected in card
    assert "delete its Node" not in card


@pytest.mark.thorough
@pytest.mark.parametrize(("namespace", "is_examined"), [(SYSTEM, True), ("default", False)])
def test_the_warning_about_a_failed_job_is_examined_for_the_platform(
    lab, tmp_path, namespace, is_examined
):
    def check_and_examine(ctx):
        require_health_check(ctx)
        log_state = LogState()
        ledger = SimpleNamespace(folder=tmp_path, run="1", read=lambda: log_state)
        state = SimpleNamespace(cluster=ctx.cluster, client=ctx.client, ledger=ledger)
        attempt = SimpleNamespace(gate=SimpleNamespace(id=ctx.check), facts=ctx.facts)
        Examiner(state).explain_warnings(attempt)

    changes = [
        merge("Job", condition("Failed", "True", "It has failed"), namespace=namespace, name="app"),
        pod("app", crashing(), namespace=namespace, owner="Job"),
        log("app=app", namespace=namespace),
    ]
    results = lab._run({"H32": check_and_examine}, changes, example="load-balancer")
    assert results["H32"].codes == {"H32.failed"}
    assert [ERROR in str(row.logged) for row in get_explanations(results.values())] == (
        [True] if is_examined else []
    )


@pytest.mark.parametrize(
    ("changes", "is_inherited"),
    [
        ({"logged": ("event: the plugin failed",)}, True),
        ({"causes": ("H17.sandbox a",)}, True),
        ({"logged": ("event: an error of its own",)}, False),
    ],
    ids=["the same error", "a chain that leads to it", "another fault"],
)
def test_a_card_inherits_the_explanation_of_a_related_symptom(monkeypatch, changes, is_inherited):
    main = Finding("no network", code="H17.sandbox", where="a", details=("the plugin failed",))
    symptom = Finding("not Ready", code="H17.not-ready", where="b/c", cause="workload b/c")
    advice = {"suspect": "a reason", "fix": ("Its repair.",)}
    row = Explanation("pod b/c", findings=(symptom.id,), chain=("pod b/c",), **advice, **changes)
    monkeypatch.setattr(
        "rke2_acceptance.records.report.explanations.get_explanations", lambda _: [row]
    )
    rows = explain_health_rows({"fix": ["General advice."]}, [main, symptom], [])
    assert rows.get("suspect") == (["a reason"] if is_inherited else None)
    assert rows["fix"] == ["Its repair." if is_inherited else "General advice."]


def test_a_suspect_is_printed_although_an_effect_has_the_same_words(monkeypatch):
    main = Finding("no quorum", code="H10.quorum", where="etcd")
    effect = Finding("a bad setting", code="H13.configuration", where="a", cause="settings")
    row = Explanation("a", suspect=effect.observed, fix=("Remove it.",), findings=(main.id,))
    monkeypatch.setattr(
        "rke2_acceptance.records.report.explanations.get_explanations", lambda _: [row]
    )
    assert explain_health_rows({}, [main, effect], [])["suspect"] == ["a: a bad setting"]
