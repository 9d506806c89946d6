"""Health reports mistakes in RKE2's configuration, and finds RKE2's paths in it."""

from datetime import date

import pytest

from rke2_acceptance.cluster.inventory.cluster import Waiver
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.operations.health.policy import apply_waivers
from rke2_acceptance.records.report.problems import group_by_cause
from selftests.operations.health.harness import fault

SERVER = "rke-cp02"


def drop_in(text):
    return fault("config-drop-in", node=SERVER, text=text)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("text", "level", "phrase"),
    [
        ("tls-sans: [a]", "WARN", "did you mean `tls-san`?"),
        ("a: b\n c: d", "FAIL", "not valid YAML at line 2"),
        ("cluster-reset: true", "FAIL", "remove `cluster-reset` in"),
        ("cluster-reset: true\n c: d", "FAIL", "`cluster-reset` is set"),
        ("cluster-reset-restore-path: /snapshot", "FAIL", "left over from a restore"),
    ],
)
def test_only_a_setting_that_rke2_ignores_is_a_warning(lab, text, level, phrase):
    result = lab.run("H13", drop_in(text))
    code = "H13.configuration" if level == "WARN" else "H13.fatal-setting"
    assert result.levels == {f"{code} {SERVER}": level}
    assert phrase in result.text


@pytest.mark.thorough
def test_a_drop_in_also_reaches_an_agent(lab):
    result = lab.run("H13", fault("config-drop-in", node="rke-platform01", text="a: b\n c: d"))
    assert result.levels == {"H13.fatal-setting rke-platform01": "FAIL"}


API_DOWN = fault("api-answers", request="/api/v1/nodes", status=503)
NEW_CHOICE = "ingress-controller: future"
ENDPOINT = "datastore-endpoint: https://192.0.2.9:2379"


@pytest.mark.parametrize(
    ("text", "changes", "expected"),
    [
        ("etcd-snapshot-retention: ten", [], {"fatal-setting": "FAIL"}),
        ("etcd-snapshot-retention: 10", [API_DOWN], {}),
        ("--debug: true", [API_DOWN], {"fatal-setting": "FAIL"}),
        (NEW_CHOICE, [], {"fatal-setting": "FAIL"}),
        (NEW_CHOICE, [fault("config-on-servers", text=NEW_CHOICE)], {}),
        (NEW_CHOICE, [API_DOWN], {"fatal-setting": "WARN"}),
        (ENDPOINT, [], {"fatal-setting": "FAIL"}),
        (ENDPOINT, [API_DOWN], {"unknown": "UNKNOWN"}),
        ("advertise-address: 10.72.0.20", [], {"configuration": "WARN"}),
        ("advertise-address: 10.72.0.22", [], {}),
    ],
)
def test_the_settings_are_compared_with_the_last_start(lab, text, changes, expected):
    result = lab.run("H13", drop_in(text), *changes)
    assert result.levels == {f"H13.{code} {SERVER}": level for code, level in expected.items()}


def test_sound_settings_need_no_api(lab):
    lab.run("H13")
    assert all(hasattr(request, "command") for request in lab.requests)


def test_the_waiver_of_a_misspelled_key_hides_no_reset(lab):
    result = lab.run("H13", drop_in("tls-sans: [a]\ncluster-reset: true"))
    waiver = Waiver(check="H13.configuration", object=SERVER, who="Ada", until=date.max)
    waived = (apply_waivers(finding, [waiver], date.min) for finding in result.findings)
    assert {finding.code: finding.waived for finding in waived} == {
        "H13.configuration": True,
        "H13.fatal-setting": False,
    }


@pytest.mark.parametrize(
    ("text", "is_advised"),
    [("cluster-reset: true", False), ("a: b\n c: d", False), ("cluster-reset: false", True)],
)
def test_a_unit_is_enabled_only_once_its_settings_are_safe(lab, text, is_advised):
    result = lab.run("H13", drop_in(text), fault("server-disabled", node=SERVER))
    (disabled,) = (finding for finding in result.findings if finding.code == "H13.disabled")
    assert ("systemctl enable" in " ".join(disabled.fix)) is is_advised
    assert ("H13.fatal-setting" in result.codes) is not is_advised


def test_the_settings_of_a_stopped_unit_are_on_its_card(lab):
    result = lab.run("H13", drop_in("a: b\n c: d"), fault("server-stopped", node=SERVER))
    (problem,) = group_by_cause(result.findings)
    assert problem.main.code == "H13.stopped"
    assert "H13.fatal-setting" in {finding.code for finding in problem.symptoms}


def move_data(world):
    world.hosts[SERVER].files.move("/var/lib/rancher/rke2", "/data")


@pytest.mark.parametrize(
    ("changes", "expected_rounds"),
    [
        ([], 1),
        ([move_data, drop_in("data-dir:\n  /data")], 2),
        ([move_data, drop_in("debug: 'unclosed\ndata-dir: /data")], 2),
    ],
)
def test_only_other_paths_cost_another_round_trip(lab, monkeypatch, changes, expected_rounds):
    rounds = []
    send = RemoteClient._send_in_parallel

    def count(client, requests, **options):
        rounds.append(requests)
        return send(client, requests, **options)

    monkeypatch.setattr(RemoteClient, "_send_in_parallel", count)
    results = lab.run_all(["H3"], *changes, batch=True)
    assert not any(result.findings for result in results.values())
    assert len(rounds) == expected_rounds
