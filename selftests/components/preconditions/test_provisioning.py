"""Tests of E.0: what ops01 must have, and which files must not be left behind."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.requests import WORKSTATION
from selftests.components.gate_runner import run_gate
from selftests.components.installed import (
    ANSIBLE,
    CHANGES,
    CILIUM,
    COMMIT,
    DIGEST,
    FIND,
    FIRST,
    HELM,
    HUBBLE,
    KUBECTL,
    OPS,
    SIZE_OF_HOSTS,
    STAT_HOSTS,
    SUM_HOSTS,
    build_cilium_world,
    build_workstation_digest_command,
)
from selftests.components.world import Reply

TOOL_PINS = {"helm": "v3.19.0", "cilium-cli": "v0.19.1", "hubble-cli": "v0.13.6"}
NOT_FOUND = "bash: line 1: {}: No such file or directory\n"
LOCALE = "bash: warning: setlocale: LC_ALL: cannot change locale (es_ES.UTF-8)\n"


def provisioned(command, reply, host=OPS):
    world = build_cilium_world()
    world.cluster = replace(world.cluster, versions={**world.cluster.versions, **TOOL_PINS})
    assert (host, command) in world.replies
    world.say(host, command, reply)
    return run_gate(world, "E.0")


@pytest.mark.parametrize(
    ("command", "reply", "verdict", "message"),
    [
        (ANSIBLE, Reply("ansible-playbook [core 2.21.2]\n"), "FAIL", "the inventory pins 2.21.3"),
        (ANSIBLE, Reply("ansible-playbook 2.9.27\n"), "UNKNOWN", "no version"),
        (ANSIBLE, Reply(stderr=NOT_FOUND.format("x"), rc=127), "FAIL", " is not installed"),
        (ANSIBLE, Reply(stderr="ImportError: no module\n", rc=1), "UNKNOWN", "no module"),
        (HELM, Reply("v4.0.1+g12500dd\n"), "FAIL", "pins v3.19.0"),
        (HELM, Reply("v3.19.1+g12500dd\n"), "FAIL", "pins v3.19.0"),
        (HELM, Reply("v3.19.0\n", "WARNING: Kubernetes configuration file is group-readable\n"),
         "PASS", ""),
        (HELM, Reply(stderr=NOT_FOUND.format("~/bin/helm"), rc=127), "FAIL", "install helm v3.19"),
        (HELM, Reply(stderr="bash: /home/ubuntu/bin/helm: Permission denied\n", rc=126),
         "UNKNOWN", "could not be started"),
        (HELM, Reply(stderr="helm: error while loading shared libraries\n", rc=127), "UNKNOWN", ""),
        (HELM, Reply(silent="ops01: no answer"), "UNKNOWN", "no answer"),
        (KUBECTL, Reply("Client Version: v1.36.3+rke2r1\n"), "PASS", ""),
        (KUBECTL, Reply("Client Version: v1.35.9\n"), "PASS", ""),
        (KUBECTL, Reply("Kustomize Version: v5.7.1\n"), "UNKNOWN", "no version"),
        (CILIUM, Reply("cilium-cli: v0.19.1 compiled with go1\n", rc=124), "PASS", ""),
        (CILIUM, Reply("", rc=124), "UNKNOWN", "no version"),
        (CILIUM, Reply("cilium-cli: v0.18.3 compiled with go1\n"), "FAIL", "v0.19.1"),
        (
            CILIUM,
            Reply(stderr="timeout: failed to run command x: No such file or directory\n", rc=127),
            "FAIL",
            " is not installed",
        ),
        (HUBBLE, Reply("hubble v1.18.0@HEAD-1 compiled with go1\n"), "FAIL", "v0.13.6"),
        (HUBBLE, Reply("hubble 0.13.6 compiled with go1.21 on linux/amd64\n"), "PASS", ""),
    ],
)  # fmt: skip
def test_tool_versions(command, reply, verdict, message):
    provisioned(command, reply).expect(verdict, message)


@pytest.mark.parametrize("version", ["v2.17.0", "v4.0.1"])
def test_helm_must_be_v3_without_a_pin(version):
    world = build_cilium_world()
    world.cluster = replace(world.cluster, versions={})
    world.say(OPS, HELM, Reply(f"{version}+gabc\n"))
    run_gate(world, "E.0").expect("FAIL", "needs Helm v3")


@pytest.mark.parametrize(
    ("reply", "verdict", "message"),
    [
        (Reply(rc=1, stderr="stat: cannot statx 'x': No such file or directory\n"), "FAIL",
         "hosts.json does not exist"),
        (Reply("644 ubuntu ubuntu regular file\n"), "PASS", ""),
        (Reply("755 ubuntu ubuntu directory\n"), "FAIL", "not a regular file"),
        (Reply("600 ubuntu\n"), "UNKNOWN", "expected mode, user"),
        (Reply(rc=1, stderr="stat: cannot statx 'x': Permission denied\n"), "UNKNOWN", "denied"),
    ],
)  # fmt: skip
def test_rendered_inventory(reply, verdict, message):
    provisioned(STAT_HOSTS, reply).expect(verdict, message)


def test_an_empty_rendered_inventory_fails():
    provisioned(SIZE_OF_HOSTS, Reply("0\n")).expect("FAIL", "hosts.json is empty")


@pytest.mark.parametrize(
    ("on_bastion", "on_workstation", "origin"),
    [
        (Reply(f"{DIGEST}  x\n"), Reply(f"{DIGEST}  y\n"), "a copy"),
        (Reply(f"{DIGEST}  x\n"), Reply(f"{'0' * 64}  y\n"), "rendered there, or changed since"),
        (Reply(f"{DIGEST}  x\n"), Reply(rc=1, stderr="sha256sum: y: No such file or directory\n"),
         "the workstation has none"),
        (Reply(silent="no"), Reply(f"{DIGEST}  y\n"), "not compared"),
        (Reply(f"{DIGEST}  x\n"), Reply(rc=1, stderr="sha256sum: y: Permission denied\n"),
         "not compared"),
    ],
)  # fmt: skip
def test_how_the_inventory_got_there_is_recorded(on_bastion, on_workstation, origin):
    world = build_cilium_world()
    world.say(OPS, SUM_HOSTS, on_bastion)
    world.say(WORKSTATION, build_workstation_digest_command(), on_workstation)
    outcome = run_gate(world, "E.0").expect("PASS")
    facts = outcome.facts["provisioning"]
    assert origin in facts["hosts.json"]["how it got there"]
    assert facts["hosts.json"]["changed"] == "2026-08-30T03:10:00Z"
    assert facts["checkout"]["head"] == COMMIT
    assert facts["versions"]["cilium-cli"] == "v0.19.1"


@pytest.mark.parametrize("host", [FIRST, WORKSTATION])
@pytest.mark.parametrize(
    ("reply", "verdict", "message"),
    [
        (Reply("/tmp/rke2-admin-kubeconfig\n"), "FAIL", "`/tmp/rke2-admin-kubeconfig` was left"),
        (Reply("/tmp/pre-addons-fase6\n/tmp/rke2.yaml\n"), "FAIL", "`/tmp/rke2.yaml` was left"),
        (Reply("/tmp/pre-addons-fase6\x1b[31m\n"), "FAIL", "was left"),
        (Reply(rc=1, stderr="find: '/tmp/': Permission denied\n"), "UNKNOWN", "denied"),
        (Reply(silent="no answer"), "UNKNOWN", "no answer"),
    ],
)  # fmt: skip
def test_leftovers(host, reply, verdict, message):
    outcome = provisioned(FIND, reply, host).expect(verdict, message)
    assert "\x1b" not in outcome.text
    assert verdict == "UNKNOWN" or host in outcome.text


@pytest.mark.parametrize(("version", "verdict"), [("v4.0.1", "PASS"), ("v2.17.0", "FAIL")])
def test_the_inventory_can_pin_helm_4(version, verdict):
    world = build_cilium_world()
    world.cluster = replace(world.cluster, versions={"helm": version})
    world.say(OPS, HELM, Reply(f"{version}+gabc\n"))
    run_gate(world, "E.0").expect(verdict)


def test_an_untracked_file_is_a_warning():
    (warning,) = provisioned(CHANGES, Reply("?? test.log\n")).expect("PASS").facts["remarks"]
    assert "test.log" in warning
