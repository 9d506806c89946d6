"""Whole runs of health that have only a kubeconfig."""

import json
import re
import shlex

import pytest
import yaml

from rke2_acceptance.cluster.inventory.access import Access
from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.server import LabSettings
from selftests.operations.health.harness import fault, serve_lab
from selftests.operations.health.test_api_only import CLUSTER_MEMBER
from selftests.operations.health.test_certificate_events import ADMIN, LEAF, SOON, post_warning
from selftests.records.monitoring.conftest import hook as webhook_fixture
from selftests.session.suite import begin

hook = webhook_fixture
pytestmark = pytest.mark.thorough

NO_PROXY = fault("api-answers", request="/proxy/", status=403)
CRASH_LOOP = {
    "faults": [
        {"pods-crash-loop": {"label": "k8s-app=kube-dns"}},
        {"pod-log": {"label": "k8s-app=kube-dns", "text": "Error: the zone file is missing"}},
    ]
}


@pytest.fixture
def run(tmp_path):
    def run(*arguments, changes=(), **environment):
        scenarios = []
        for number, change in enumerate(changes):
            path = tmp_path / f"{number}.yaml"
            path.write_text(json.dumps({"name": "test", **change}))
            scenarios.append(f"--scenario={path}")
        arguments = (*arguments, *scenarios, f"--reports={tmp_path / 'reports'}")
        return begin(*arguments, cwd=tmp_path, is_command=True, **environment)()

    return run


@pytest.fixture
def health(run):
    return lambda *arguments, **options: run(
        "health", "--lab", "--context=lab", *arguments, **options
    )


@pytest.fixture
def lab_files(tmp_path):
    """Provide the inventory and the kubeconfig of a lab that outlasts several runs."""
    with serve_lab(LabSettings(tmp_path / "lab", phase=Phase.G)) as (_, inventory, _):
        yield inventory, inventory.with_name("kubeconfig")


def list_cards(result):
    return [line for line in result.screen.splitlines() if line.startswith(("FAIL", "UNKNOWN"))]


def test_a_healthy_cluster_passes_with_reads_alone_and_every_output_says_api_only(health, tmp_path):
    result = health("--prometheus=health.prom", changes=[NO_PROXY])
    assert result.status == 0, result.screen
    assert "HEALTH: API only. " in result.screen
    assert (
        "were not checked. For those: `rke2-acceptance health --ssh=rke-cp01 --lab" in result.screen
    )
    assert "`rke2-acceptance network --ssh=rke-cp01 --lab" in result.screen
    assert "API only" in next(tmp_path.glob("reports/lab-*/*-health.html")).read_text()
    metrics = (tmp_path / "health.prom").read_text()
    assert "API only" in metrics
    assert any(
        line.startswith("rke2_health_api_only{") and line.endswith(" 1.0")
        for line in metrics.splitlines()
    )
    received = next(tmp_path.glob("reports/.lab/runs/*/commands.jsonl")).read_text().splitlines()
    assert {json.loads(line)["command"].split()[0] for line in received} == {"GET"}

    document = json.loads(health("--json", changes=[NO_PROXY]).screen)
    assert document["scope"] == "API only"
    expected = {check.id for check in CHECKS if check.access is Access.OBJECTS}
    assert {check["id"] for check in document["checks"]} == expected
    left_out = {entry["check"] for entry in document["left_out"] if not entry["portion"]}
    assert left_out == {check.id for check in CHECKS} - expected


def test_a_card_has_the_cause_and_commands_that_name_the_kubeconfig(health):
    result = health(changes=[CRASH_LOOP, fault("node-not-ready", node="rke-platform02")])
    assert result.status == 1, result.screen
    assert "the zone file is missing" in result.text
    assert "UNKNOWN" not in result.screen
    assert "sudo" not in result.screen
    commands = [line for line in result.screen.splitlines() if "kubectl " in line]
    assert commands
    assert all("kubectl --kubeconfig=" in line for line in commands)
    reruns = [line for line in result.screen.splitlines() if line.startswith("  re-run")]
    assert reruns
    assert all("--context=lab" in line for line in reruns)


@pytest.mark.parametrize("refused", ["/nodes|/leases|longhorn", "/leases|/helmcharts|longhorn"])
def test_one_card_lists_the_missing_rules_of_the_kinds_that_exist(health, refused):
    result = health(changes=[NO_PROXY, fault("api-forbids", request=refused)])
    assert (result.status, len(list_cards(result))) == (1, 1), result.screen
    assert "leases.coordination.k8s.io" in result.text
    assert ("list nodes" if "nodes" in refused else "helmcharts.helm.cattle.io") in result.text
    assert "longhorn" not in result.text
    assert "examples reader-role" in result.text


def test_a_cluster_member_gets_verdicts_and_one_card_for_the_rest(health, tmp_path):
    broken = fault("node-not-ready", node="rke-platform02")
    result = health("--prometheus=health.prom", changes=[CLUSTER_MEMBER, broken])
    failure, refusal = list_cards(result)
    assert (result.status, failure.split()[1]) == (1, "H16.not-ready"), result.screen
    assert refusal.split()[2] == "checks"
    assert "PASS  H22" in result.screen
    metrics = (tmp_path / "health.prom").read_text().splitlines()
    passed = [line for line in metrics if "check_status{" in line and line.endswith(" 0.0")]
    assert [line.split('"')[1] for line in passed] == ["H15", "H22", "H35"]


def test_a_refusal_for_a_kind_that_the_cluster_lacks_is_no_problem(health):
    result = health("H20", "H38", changes=[fault("api-forbids", request="longhorn|gateway")])
    assert result.status == 0, result.screen


def test_a_run_says_which_requests_were_refused_or_not_forwarded(health):
    not_found = fault("api-answers", request="/readyz", status=404, body="404 page not found")
    forbidden = fault("api-forbids", request="/ingresses")
    result = health("H35", "H38", changes=[not_found, forbidden])
    assert result.status == 0, result.screen
    assert "left out readiness in H35: not checked" in " ".join(result.screen.split())
    assert "Not checked: H35." in result.screen
    assert "ingresses in H38: not checked, because" in result.screen


@pytest.mark.parametrize(
    ("change", "status"),
    [
        (fault("api-answers", request="/proxy/metrics", status=401), "UNKNOWN"),
        (fault("api-answers", request="rke-cp02/proxy/metrics", status=503), "FAIL"),
    ],
)
def test_a_login_that_expires_during_the_run_is_not_blamed_on_a_kubelet(health, change, status):
    assert json.loads(health("H34", "--json", changes=[change]).screen)["status"] == status


def test_a_certificate_check_runs_only_while_it_has_something_to_report(health, run):
    def list_statuses(*changes):
        document = json.loads(health("H1", "H3", "H36", "--json", changes=changes).screen)
        return {check["id"]: check["status"] for check in document["checks"]}

    assert list_statuses(post_warning(LEAF, (ADMIN, SOON, 2))) == {"H1": "FAIL", "H36": "PASS"}
    # The lack of a warning proves nothing, so H1 does not pass, but its finding is closed.
    # Whole words are compared, because the random name of a directory may contain the id.
    assert re.search(r"\bH1\b", run("status").screen)
    assert list_statuses() == {"H36": "PASS"}
    assert not re.search(r"\bH1\b", run("status").screen)
    assert list_statuses(fault("api-forbids", request="/events")) == {"H36": "PASS"}


def test_a_windows_node_is_checked_like_any_other(health):
    patch = {"status": {"nodeInfo": {"operatingSystem": "windows", "machineID": ""}}}
    node = {"kind": "Node", "name": "rke-platform03", "merge": patch}
    result = health("H15", "H16", "H37", changes=[{"objects": [node]}])
    assert result.status == 0, result.screen


def test_a_cluster_that_is_not_rke2_is_called_that(health):
    patch = {
        "metadata": {"annotations": {"rke2.io/node-args": None}},
        "status": {"nodeInfo": {"kubeletVersion": "v1.33.1+k3s1"}},
    }
    names = [f"rke-{role}0{number}" for role in ("cp", "platform") for number in (1, 2, 3)]
    result = health(
        changes=[{"objects": [{"kind": "Node", "name": name, "merge": patch} for name in names]}]
    )
    assert (result.status, len(list_cards(result))) == (1, 1), result.screen
    assert "this is not an RKE2 cluster" in result.text
    assert "v1.33.1+k3s1" in result.text


def test_a_rejected_login_gives_one_card_and_keeps_the_name_of_the_cluster(run, lab_files):
    _, kubeconfig = lab_files
    first = json.loads(run("health", "H36", f"--kubeconfig={kubeconfig}", "--json").screen)
    document = yaml.safe_load(kubeconfig.read_text())
    document["users"][0]["user"] = {"token": "kubeconfig-u-abc:expired0123456789"}
    server = document["clusters"][0]["cluster"]["server"]
    document["clusters"][0]["cluster"] = {"server": server, "insecure-skip-tls-verify": True}
    kubeconfig.write_text(yaml.safe_dump(document))
    result = run("health", f"--kubeconfig={kubeconfig}")
    assert (result.status, len(list_cards(result))) == (1, 1), result.screen
    assert "does not accept the kubeconfig's credentials" in result.text
    assert "see whether kubectl can log in" in result.text
    assert "warning   the kubeconfig" in result.text
    assert result.screen.lstrip().startswith(first["cluster"] + " ")


def test_alternating_with_ssh_closes_no_finding_of_a_host(run, health, hook, tmp_path):
    options = ("H12", "H15", "H16", "H37", "--prometheus=health.prom")
    on_host = fault("clock-skew", host="rke-cp02", seconds=30)
    cordoned = fault("node-cordoned", node="rke-platform01")
    variables = {"RKE2_WEBHOOK_URL": hook.url, "no_proxy": "127.0.0.1"}
    over_ssh = ("health", "--lab", "--ssh=rke-cp01", *options)
    assert run(*over_ssh, changes=[on_host, cordoned], **variables).status == 1

    result = health(*options, changes=[on_host], **variables)
    assert result.status == 0, result.screen
    assert 'code="H12.skew"' in (tmp_path / "health.prom").read_text()
    assert "(API only): 2 open findings\nResolved:" in hook.texts[1]
    assert "H16.cordoned" in hook.texts[1]
    assert "H12" not in hook.texts[1]
    status = run("status").screen
    assert "H12.skew" in status
    assert "--context" not in status

    assert run(*over_ssh, changes=[on_host], **variables).status == 1
    assert len(hook.texts) == 2


def test_an_inventory_gives_its_waivers_and_must_describe_the_same_cluster(
    run, lab_files, tmp_path
):
    inventory, kubeconfig = lab_files
    document = yaml.safe_load(inventory.read_text())
    document["versions"]["rke2"] = "v1.99.0+rke2r1"
    inventory.write_text(yaml.safe_dump(document))
    target = (f"--inventory={inventory}", f"--kubeconfig={kubeconfig}")
    assert "H15.inventory" in run("health", "H15", *target).screen
    waiver = {"check": "H15", "object": "*", "who": "Operator", "until": "2099-01-01"}
    inventory.write_text(yaml.safe_dump(document | {"health": {"accept": [waiver]}}))
    result = run("health", *target)
    assert result.status == 0, result.screen

    assert run("health", "H36", f"--inventory={inventory}").status == 0
    with serve_lab(LabSettings(tmp_path / "other", phase=Phase.G)) as (_, other, _):
        result = run("health", target[0], f"--kubeconfig={other.with_name('kubeconfig')}")
    assert (result.status, len(list_cards(result))) == (1, 1), result.screen
    assert "leads to another cluster" in result.text


@pytest.mark.parametrize("target", ["--context=lab", "--ssh=rke-cp01"])
def test_an_inventory_with_only_settings_applies_to_the_discovered_nodes(run, tmp_path, target):
    waiver = {"check": "H16", "object": "*", "who": "Operator", "until": "2099-01-01"}
    (tmp_path / "only.yaml").write_text(
        json.dumps({"name": "prod", "health": {"accept": [waiver]}})
    )
    cordoned = fault("node-cordoned", node="rke-platform01")
    result = run("health", "H16", "--lab", target, "--inventory=only.yaml", changes=[cordoned])
    assert (result.status, "waived by Operator" in result.text) == (0, True), result.screen
    (stored,) = tmp_path.glob("reports/lab-prod-*/discovered.json")
    assert "Operator" not in stored.read_text()


CUSTOM_CHECKS = """
import kubernetes.client, pytest

@pytest.mark.health
def test_reads(kube):
    assert kubernetes.client.CoreV1Api(kube).list_node().items

@pytest.mark.health
def test_needs_a_host(get_host):
    assert get_host("rke-cp01").run("true").rc == 0
"""


def test_custom_checks_read_through_kube_and_reach_no_host(health, tmp_path):
    (tmp_path / "test_site.py").write_text(CUSTOM_CHECKS)
    document = json.loads(health("H36", "test_site.py", "--json").screen)
    statuses = {check["id"].rpartition(":")[2]: check["status"] for check in document["checks"]}
    assert statuses == {"H36": "PASS", "test_reads": "PASS", "test_needs_a_host": "UNKNOWN"}


def test_the_users_own_option_does_not_select_the_mode(run, tmp_path):
    (tmp_path / "site").mkdir()
    source = "def pytest_addoption(parser):\n    parser.addoption('--kubeconfig')\n"
    (tmp_path / "site/conftest.py").write_text(source)
    result = run("health", "H36", "site", "--lab", "--kubeconfig=mine", KUBECONFIG="other")
    assert result.status == 0, result.screen
    assert "so it does not choose the cluster" in result.text
    assert "lab (rehearsal)" in result.text
    assert "API only" not in result.text


REFUSALS = {
    "health --kubeconfig=": "is empty",
    "health --kubeconfig=missing.yaml": "missing.yaml",
    "health --context=a --ssh=server": "is for SSH",
    "health --context=a --plan": "--plan contacts nothing",
    "health --context=a --authorize=Operator": "Everything else needs SSH",
    "health --lab --context=a H11": "none of the selected checks applies",
    "run -m 'health or gate_c' --lab --context=a": "Everything else needs SSH",
    "run -m destructive --authorize=Operator --lab --context=a": "applies only to `health`",
    "upgrade before --to=v1.36.4+rke2r1 --lab --context=a": "--context",
    "restore status --lab --kubeconfig=a": "--kubeconfig",
}


@pytest.mark.parametrize("line", REFUSALS)
def test_what_needs_ssh_is_refused(run, line):
    result = run(*shlex.split(line))
    assert (result.status, REFUSALS[line] in result.text) == (4, True), result.screen
