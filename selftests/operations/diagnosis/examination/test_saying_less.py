"""A card claims no more than is known, and offers no repair that a measurement refutes."""

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.common.findings.catalog import load_catalog
from rke2_acceptance.operations.diagnosis.examination.advice import interpret_line
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import (
    reduce_messages,
    reduce_pod_log,
)
from rke2_acceptance.records.applylog.explanations import EXPLANATIONS
from rke2_acceptance.records.report.explanations import NO_SUSPECT
from rke2_acceptance.records.report.health.cards import build_health_cards
from selftests.cli.test_finding_catalog import Runs
from selftests.operations.diagnosis.examination.test_objects import (
    crashing,
    event,
    log,
    pod,
    run_health,  # noqa: F401
)
from selftests.operations.diagnosis.examination.test_reduction import logrus, reduce
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import serve_roll

EFFECTS = [code for code, entry in load_catalog().items() if entry.diagnose]
BUCKET = "failed to test for existence of bucket backups: "
REPOSITORY = 'Error: looks like "https://a" is not a valid chart repository or cannot be reached: '
DROP_IN = "/etc/rancher/rke2/config.yaml.d/name.yaml"
OWNERSHIP = "ConfigMap exists and cannot be imported into the current release"


def build_cards(*findings, explanation=None):
    runs = Runs()
    record = runs.find(*findings)
    if explanation:
        record.facts[EXPLANATIONS] = [explanation | {"findings": [findings[0].id]}]
    return build_health_cards([record], runs.log)


@pytest.mark.parametrize("code", EFFECTS)
def test_a_card_without_a_suspect_says_so_and_has_no_fix(code):
    (card,) = build_cards(Finding("is broken", code=code, where="a"))
    assert card.rows["suspect"] == [NO_SUSPECT]
    assert card.rows["diagnose"] == [load_catalog()[code].diagnose]
    assert "fix" not in card.rows


def test_a_finding_keeps_its_own_repair():
    (card,) = build_cards(Finding("is broken", code="H17.crash-loop", where="a", fix=("Wait.",)))
    assert card.rows["fix"] == ["Wait."]
    assert "suspect" not in card.rows


def test_a_card_lists_the_warnings_about_its_node_and_the_other_end():
    warnings = [
        Finding(f"warning {name}", code="H13.firewalld", where=name, level=Level.WARN)
        for name in ("agent", "server", "bystander")
    ]
    failure = Finding("is stopped", code="H13.stopped", where="agent")
    card, warning = build_cards(
        failure, *warnings, explanation={"node": "agent", "hosts": ["agent", "server"]}
    )
    assert [row.split()[-1] for row in card.rows["warnings"]] == ["agent", "server"]
    assert "warnings" not in warning.rows


@pytest.mark.parametrize(
    ("message", "suspect"),
    [
        (f"{BUCKET}401 Unauthorized", ""),
        (f"{BUCKET}dial tcp 192.0.2.1:443: i/o timeout", "cannot reach or find the bucket"),
        (f"{BUCKET}Access Denied.", "does not accept RKE2's credentials"),
        (f"{REPOSITORY}the gearbox is jammed", ""),
        (f"{REPOSITORY}lookup a: no such host", "cannot fetch the chart's repository"),
    ],
)
def test_a_wrapper_is_suspected_only_if_its_inner_error_is_recognized(message, suspect):
    (line,) = reduce_messages([message])
    suspicion = interpret_line(line)
    assert suspect in suspicion.cause
    assert bool(suspicion.cause) is bool(suspicion.fix) is bool(suspect)


@pytest.mark.parametrize(
    ("error", "quoted", "repair"),
    [
        (
            'a is invalid: status.storedVersions[0]: Invalid value: "v1alpha1": must appear in it',
            '"v1alpha1"',
            "failurePolicy: abort",
        ),
        (
            "conflict occurred while applying object a/b: Apply failed with 1 conflict: .spec.a",
            ".spec.a",
            "forceConflicts",
        ),
    ],
)
def test_an_error_of_helm_is_not_blamed_on_the_values(error, quoted, repair):
    (line,) = reduce_pod_log([f"Error: UPGRADE FAILED: {error}"], has_exited=True)
    assert quoted in line.quote
    assert repair in " ".join(interpret_line(line).fix)


def test_the_refusal_of_ingress_nginx_names_its_setting():
    message = "ingress-nginx is no longer supported as a standalone ingress controller"
    (line,) = reduce(journal=[logrus("fatal", message)])
    assert "`ingress-controller`" in interpret_line(line).fix[0]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("chart", "operation", "is_offered"),
    [
        ("rke2-canal", "INSTALLATION", False),
        ("app", "UPGRADE", False),
        ("app", "INSTALLATION", True),
    ],
)
def test_an_installed_chart_is_not_to_be_disabled(run_health, chart, operation, is_offered):  # noqa: F811
    name = f"helm-install-{chart}"
    (card,), _ = run_health(
        pod(name, crashing(), owner="Job"),
        log(f"app={name}", f"Error: {operation} FAILED: {OWNERSHIP}"),
        checks=["H17"],
    )
    assert "Helm adopts it" in card
    assert ("`disable`" in card) is is_offered


@pytest.mark.thorough
@pytest.mark.parametrize(("name", "is_taken"), [("agent-3", True), ("agent-4", False)])
def test_the_password_of_a_ready_node_is_not_to_be_deleted(tmp_path, name, is_taken):
    with serve_roll(tmp_path, example="load-balancer") as lab:
        lab.apply(
            fault("file-on-host", host="agent-4", path=DROP_IN, text=f"node-name: {name}"),
            fault("start-fails", node="agent-4", journal=logrus("info", "Node password rejected")),
            fault("node-unregistered", node="agent-4"),
        )
        lab.client.clear_cache()
        (explanation,) = examine_nodes(lab.cluster, lab.client, [lab.cluster.node("agent-4")])
    assert ("registers as agent-3" in explanation.suspect) is is_taken
    assert ("delete" in " ".join(explanation.fix)) is not is_taken


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (
            fault("file-on-host", host="server-2", path="/etc/hosts", text="127.0.1.1 server-2"),
            "examined: server-2: /etc/hosts lacks localhost",
        ),
        (fault("mount-on-host", host="server-2"), "suspect: server-2: "),
    ],
)
def test_a_crashing_static_pod_has_its_host_examined(run_health, change, expected):  # noqa: F811
    crashes = fault("pods-crash-loop", label="component=kube-scheduler", node="server-2")
    (card,), _ = run_health(crashes, change, checks=["H17"])
    assert expected in card


@pytest.mark.parametrize(
    ("exit_code", "message", "is_blamed"),
    [
        (0, "Liveness probe failed: HTTP probe failed with statuscode: 500", True),
        (2, "Container main failed startup probe, will be restarted", True),
        (1, "Liveness probe failed: HTTP probe failed with statuscode: 500", False),
        (0, "Readiness probe failed: HTTP probe failed with statuscode: 500", False),
    ],
)
def test_only_a_probe_that_kills_is_blamed(run_health, exit_code, message, is_blamed):  # noqa: F811
    (card,), _ = run_health(
        pod("app", crashing(exitCode=exit_code)),
        log("app=app", 'level=info msg="listening"'),
        event("Pod", "app", "Unhealthy", message),
        checks=["H17"],
    )
    assert ("suspect: the kubelet restarts" in card) is is_blamed
