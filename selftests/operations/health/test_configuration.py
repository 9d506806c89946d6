"""Health warns about mistakes in RKE2's configuration, and finds RKE2's paths in it."""

import pytest

from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from selftests.operations.health.harness import fault

SERVER = "rke-cp02"


def drop_in(text):
    return fault("config-drop-in", node=SERVER, text=text)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("text", "phrase"),
    [("tls-sans: [a]", "did you mean `tls-san`?"), ("a: b\n c: d", "not valid YAML at line 2")],
)
def test_a_mistake_in_the_configuration_is_a_warning(lab, text, phrase):
    result = lab.run("H13", drop_in(text))
    assert result.levels == {f"H13.configuration {SERVER}": "WARN"}
    assert phrase in result.text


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
