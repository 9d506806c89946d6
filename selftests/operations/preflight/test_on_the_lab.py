"""What `preflight` reads from simulated hosts and their API. It runs in this process."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.inventory.cluster import Node
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import LabSettings
from rke2_acceptance.operations.discovery.discover import build_seed
from rke2_acceptance.operations.preflight.check import check_machines
from rke2_acceptance.operations.preflight.machines import PreflightRequest
from rke2_acceptance.procedures.rolls.version import Rke2Version
from selftests.in_process_client import InProcessClient
from selftests.operations.health.harness import load_example, serve_lab

pytestmark = pytest.mark.thorough


def run(
    directory,
    phase,
    names=(),
    *,
    example=None,
    by_alias=False,
    write_config=None,
    scenarios=(),
    version=None,
    facts=None,
):
    """Return the level, the code and the host of each finding on a new lab."""
    played = example and load_example(example)
    settings = LabSettings(directory, scenarios, 6, Phase.from_name(phase), cluster=played)
    with serve_lab(settings) as (lab, path, loop):
        cluster = replace(load_inventory(path), ssh_config=path.with_name("ssh_config"))
        if by_alias:
            nodes = (Node(n.name, n.name, n.role, login=Login(n.name)) for n in cluster.nodes)
            seed = build_seed("rke-cp01", cluster.ssh_config, rehearsal=True)
            cluster = replace(seed, nodes=tuple(nodes), discovered=False)
        names = names or tuple(node.name for node in cluster.nodes)
        files = {}
        if write_config:
            text = write_config(lab.world.seed.join_secret)
            files[names[0]] = [PrivateFile("config.yaml", text.encode())]
        client = InProcessClient(cluster, lab, loop)
        try:
            ctx = Context(
                cluster, client, "preflight", datetime.now(UTC), {} if facts is None else facts
            )
            findings = check_machines(ctx, PreflightRequest(names, version, files))
        finally:
            client.close()
    return [f"{finding.level} {finding.code} {finding.observed}" for finding in findings]


@pytest.mark.parametrize("example", ["split-roles", "dual-stack", "hardened", "edge"])
def test_a_healthy_running_cluster_has_no_failure(tmp_path, example):
    findings = run(tmp_path, "g", example=example)
    assert [finding for finding in findings if not finding.startswith("WARN")] == []


def test_the_runbooks_workers_may_join_before_phase_d(tmp_path):
    def write_config(token):
        return f"server: https://10.72.0.20:9345\ntoken: {token}\n"

    names = ("rke-platform01", "rke-platform02")
    assert run(tmp_path, "e", names, write_config=write_config) == []


def test_the_runbooks_tunnel_its_hubble_port_and_a_held_port_give_one_finding_each(tmp_path):
    scenario = tmp_path / "blocked.yaml"
    scenario.write_text(
        "name: blocked\nfaults:\n"
        "  - overlay-blocked-one-way: {node: rke-platform02}\n"
        "  - port-closed: {node: rke-cp02, port: 4244}\n"
        "  - port-held: {host: rke-cp03, port: 9345}\n"
    )
    findings = run(tmp_path / "lab", "b", scenarios=(load_scenario(scenario),))
    tunnel, held, hubble = sorted(findings)
    assert held.startswith("FAIL preflight.port-in-use rke-cp03")
    assert tunnel.startswith("FAIL preflight.port-blocked UDP 8472")
    assert hubble.startswith("WARN preflight.port-blocked TCP 4244")


def test_hosts_that_are_known_only_by_aliases_find_a_name_that_the_cluster_has(tmp_path):
    def write_config(token):
        return f"server: https://10.72.0.21:9345\ntoken: {token}\nnode-name: RKE-CP02\n"

    findings = run(tmp_path, "c", ("rke-platform01",), by_alias=True, write_config=write_config)
    assert [finding.split()[:2] for finding in findings] == [
        ["FAIL", "preflight.node-name"],
        ["FAIL", "preflight.name-taken"],
    ]


def write_scenario(directory, *faults):
    path = directory / "scenario.yaml"
    path.write_text(f"name: test\nfaults: [{', '.join(faults)}]\n")
    return (load_scenario(path),)


@pytest.mark.parametrize(
    ("fault", "reason"),
    [("etcd-extra-member", "does not respond"), ("etcd-learner: rke-cp02", "is still a learner")],
)
def test_etcd_refuses_a_new_server_but_no_agent(tmp_path, fault, reason):
    scenarios = write_scenario(tmp_path, "applied-control-planes: 2", fault)
    (finding,) = run(tmp_path / "lab", "c", ("rke-cp03", "rke-platform01"), scenarios=scenarios)
    assert finding.startswith("FAIL preflight.etcd-refuses-member rke-cp03")
    assert reason in finding


def test_what_the_options_hide_on_the_host_is_named(tmp_path):
    scenarios = write_scenario(
        tmp_path, "config-drop-in: {node: rke-cp03, text: 'token: old'}", "server-stopped: rke-cp03"
    )
    facts = {}
    options = {"version": Rke2Version.parse("v1.36.4+rke2r1"), "write_config": "token: {}".format}
    run(tmp_path / "lab", "c", ("rke-cp03",), scenarios=scenarios, facts=facts, **options)
    unchecked = " ".join(facts["left_out"])
    assert "the installed release v1.36.3+rke2r1" in unchecked
    assert "the drop-in /etc/rancher/rke2/config.yaml.d/50-local.yaml" in unchecked


def test_a_frozen_server_is_not_ready_to_start(tmp_path):
    scenarios = write_scenario(tmp_path, "frozen-drill")
    (finding,) = run(tmp_path / "lab", "c", ("rke-cp02",), scenarios=scenarios)
    assert finding.startswith("FAIL preflight.sealed rke-cp02")
