"""Clusters that Rancher has provisioned or imported."""

import json
from contextlib import contextmanager
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.setting_values import parse_token, reduce_settings
from rke2_acceptance.components.nodes.yaml_file import parse_yaml_file
from rke2_acceptance.lab.components.rancher.system_agent import CONFIG_PATH, UNIT
from rke2_acceptance.operations.health.detection import detect_installed
from rke2_acceptance.operations.roll_checks.rancher import check_upgrade_ownership
from rke2_acceptance.procedures.rolls.events import RollKind
from selftests.components.nodes.config_text import parse_config
from selftests.operations.health.harness import HealthLab, delete, fault, load_example, merge
from selftests.operations.rolls.harness import serve_roll

IMPORTED = frozenset({Part.RANCHER})
PROVISIONED = IMPORTED | {Part.RANCHER_PROVISIONED}
AGENT = {"namespace": "cattle-system", "name": "cattle-cluster-agent"}
GATES = [
    f"before.{name}"
    for name in ("rancher", "plans", "plan-selector", "configuration", "rejoin", "prerequisites")
]


def build_cluster(parts):
    return replace(load_example("single-server"), parts=parts)


@contextmanager
def serve_upgrade(directory, parts):
    """Provide a lab with these parts, and an inventory that was written without them."""
    with serve_roll(directory, build_cluster(parts)) as lab:
        lab.cluster = replace(lab.cluster, parts=frozenset())
        assert detect_installed(lab.cluster, lab.client).parts == parts
        lab.create_roll()
        yield lab


def list_warnings(lab, **options):
    context = lab.build_context("before.rancher", **options)
    context.require(check_upgrade_ownership)
    return context.facts.get(WARNINGS, [])


@pytest.mark.thorough
def test_a_provisioned_cluster_stops_only_an_unaccepted_upgrade(tmp_path):
    with serve_upgrade(tmp_path, PROVISIONED) as lab:
        failures = lab.run_step("before", gates=GATES).failures
        assert list(failures) == ["before.rancher"]
        assert "Rancher performs its upgrades" in failures["before.rancher"]
        assert "Rancher provisioned" in list_warnings(lab, check_only=True)[0]

        lab.create_roll(accepted={"before.rancher": "Rancher is gone"})
        assert lab.run_step("before", gates=GATES[:1]).verdicts == {"before.rancher": "PASS"}
        lab.create_roll(RollKind.REBOOT)
        assert lab.run_step("before", gates=GATES[:1]).verdicts == {}


@pytest.mark.thorough
def test_an_imported_cluster_only_warns_until_rancher_owns_its_plans(tmp_path):
    with serve_upgrade(tmp_path, IMPORTED) as lab:
        lab.apply(fault("plans-of-earlier-roll"))
        assert "registered in Rancher" in list_warnings(lab)[0]
        lab.apply(fault("rancher-owns-plans"))
        assert list(lab.run_step("before", gates=GATES).failures) == ["before.rancher"]


def test_a_cluster_without_rancher_passes_only_if_that_can_be_seen(tmp_path):
    with serve_upgrade(tmp_path, frozenset()) as lab:
        assert list_warnings(lab) == []
        lab.apply(fault("api-forbids", request="cattle-system"))
        assert lab.run_step("before", gates=GATES[:1]).verdicts == {"before.rancher": "UNKNOWN"}


@pytest.mark.thorough
def test_a_generated_setting_is_to_be_corrected_in_rancher(tmp_path):
    def write_profile(world):
        world.hosts["solo"].files.add_file(CONFIG_PATH, b'{"profile": "cis-1.6"}')

    with serve_upgrade(tmp_path, PROVISIONED) as lab:
        lab.apply(write_profile)
        failures = lab.run_step("before", gates=["before.configuration"]).failures
    assert "in the cluster's configuration in Rancher" in failures["before.configuration"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("parts", "change", "levels"),
    [
        (IMPORTED, {}, []),
        (PROVISIONED, {}, []),
        (PROVISIONED, fault("rancher-agent-stopped"), ["H13.rancher-agent FAIL"]),
        (
            PROVISIONED,
            lambda world: world.hosts["solo"].units.pop(UNIT),
            ["H13.rancher-agent WARN"],
        ),
        (PROVISIONED, delete("Deployment", **AGENT), ["H30.rancher-agent FAIL"]),
        (
            IMPORTED,
            merge("Deployment", {"spec": {"replicas": 0}}, **AGENT),
            ["H30.rancher-agent FAIL"],
        ),
        (
            IMPORTED,
            fault("pods-crash-loop", label="app=cattle-cluster-agent", namespace="cattle-system"),
            ["H17.crash-loop FAIL", "H17.restarts FAIL"],
        ),
    ],
)
def test_health_checks_the_agents(parts, change, levels, tmp_path):
    lab = HealthLab(tmp_path)
    checks = ["H13", "H17", "H30", "H37"]
    results = lab.run_all(checks, change, example=build_cluster(parts))
    findings = [finding for result in results.values() for finding in result.findings]
    assert [f"{finding.code} {finding.level}" for finding in findings] == levels


@pytest.mark.parametrize("layout", [{"indent": 2}, {"separators": (",", ":")}])
def test_the_json_that_rancher_writes_is_read(layout):
    settings = {
        "agent-token": "first-secret",
        "disable": [],
        "etcd-snapshot-retention": 5,
        "etcd-snapshot-schedule-cron": "0 */5 * * *",
        "kube-scheduler-extra-mount": ["/a/tls:/a/tls"],
        "kubelet-arg": ["eviction-hard=memory.available<1Gi,nodefs.available<5%"],
        "node-taint": None,
        "protect-kernel-defaults": False,
        "server": "https://[2001:db8::1]:9345",
        "token": "second-secret",
    }
    # Go's encoder escapes the characters that are special in HTML.
    values = parse_config(json.dumps(settings, **layout).replace("<", r"\u003c"))

    assert values.keys() == settings.keys()
    assert "-secret" not in repr(values)
    arguments = reduce_settings({"kubelet-arg": settings["kubelet-arg"]})
    assert values["kubelet-arg"] == arguments["kubelet-arg"]
    assert values["token"][0].digest == parse_token("second-secret")


def test_the_registries_that_rancher_writes_are_read():
    text = (
        '{"configs":{"r.example:5000":{"auth":{"username":"a","password":"b\\u0026","auth":""},'
        '"tls":{"ca_file":"","insecure_skip_verify":false}}},'
        '"mirrors":{"*":{"endpoint":["https://r.example"],"rewrite":{"^(.*)$":"proxy/$1"}}}}'
    )
    document = parse_yaml_file(PrivateFile("registries.yaml", text.encode()))
    assert "b&" in {mapping.get_text("password") for mapping in document.walk()}
