"""Tests of E.0: the administrator's kubeconfig on ops01 is compared with cp01's."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.installed import (
    FIRST,
    OPS,
    READ_KUBECONFIG,
    READ_ORIGINAL,
    build_cilium_world,
    kubeconfigs,
)
from selftests.components.preconditions.test_provisioning import LOCALE, provisioned
from selftests.components.world import Reply
from selftests.lab.world import ask, world_at

ORIGINAL, BASTION_COPY = kubeconfigs()
STAT_HEADER = "600 ubuntu regular file\n"


def faulty_kubeconfig(fault):
    return ask(world_at("e", fault), OPS, "cat secrets/rke2-admin-kubeconfig").out


@pytest.mark.parametrize(
    ("text", "verdict", "message"),
    [
        (f"{STAT_HEADER}{BASTION_COPY}", "PASS", ""),
        (f"644 ubuntu regular file\n{BASTION_COPY}", "FAIL", "mode `644`, must be 600"),
        (f"400 ubuntu regular file\n{BASTION_COPY}", "PASS", ""),
        (f"{STAT_HEADER}{ORIGINAL}", "FAIL", "points to `https://127.0.0.1:6443`"),
        (f"{STAT_HEADER}{BASTION_COPY.replace(':6443', ':6444')}", "FAIL", "points to"),
        (STAT_HEADER + faulty_kubeconfig("ops-kubeconfig-foreign"), "FAIL", "different CA"),
        ("600 ubuntu regular empty file\n", "FAIL", "is not the kubeconfig that RKE2 writes"),
        (f"{STAT_HEADER}kind: Config\n", "FAIL", "is not the kubeconfig"),
        (BASTION_COPY, "UNKNOWN", "cannot read the mode and content"),
        ("", "UNKNOWN", "cannot read the mode and content"),
    ],
    ids=range(10),
)
def test_kubeconfig(text, verdict, message):
    outcome = provisioned(READ_KUBECONFIG, Reply(text)).expect(verdict, message)
    assert "LS0t" not in outcome.text


@pytest.mark.parametrize(
    ("stderr", "verdict"),
    [
        ("stat: cannot statx '/home/ubuntu/secrets/x': No such file or directory\n", "FAIL"),
        (f"{LOCALE}stat: cannot statx 'x': No such file or directory\n", "FAIL"),
        ("stat: cannot statx '/home/ubuntu/secrets/x': Permission denied\n", "UNKNOWN"),
        ("cat: /home/ubuntu/secrets/x: No such file or directory\n", "UNKNOWN"),
    ],
)
def test_a_kubeconfig_that_cannot_be_read(stderr, verdict):
    assert provisioned(READ_KUBECONFIG, Reply(stderr=stderr, rc=1)).verdict == verdict


@pytest.mark.parametrize(
    "reply",
    [
        Reply(silent="rke-cp01: no answer"),
        Reply(rc=1, stderr="sudo: a password is required\n"),
        Reply(rc=1, stderr="cat: rke2.yaml: No such file or directory\n"),
        Reply("kind: Config\n"),
        Reply(),
    ],
)
def test_an_unreadable_server_kubeconfig_is_inconclusive(reply):
    assert provisioned(READ_ORIGINAL, reply, FIRST).verdict == "UNKNOWN"
    world = build_cilium_world()
    world.say(FIRST, READ_ORIGINAL, reply)
    world.say(OPS, READ_KUBECONFIG, Reply(f"644 ubuntu regular file\n{BASTION_COPY}"))
    assert run_gate(world, "E.0").verdict == "FAIL"


def test_the_kubeconfig_lists_every_control_plane():
    world = build_cilium_world()
    del world.nodes["rke-cp03"]
    run_gate(world, "E.0").expect("FAIL", "has no node rke-cp03")


def test_another_client_certificate_fails_unless_the_api_accepts_it():
    world = build_cilium_world()
    # The fake API does not look at the certificate, so any other one will do.
    other = faulty_kubeconfig("ops-kubeconfig-expired")
    world.say(OPS, READ_KUBECONFIG, Reply(STAT_HEADER + other))
    (warning,) = run_gate(world, "E.0").expect("PASS").facts["remarks"]
    assert "different client certificate" in warning

    world.bodies = {"/api/v1/nodes": Reply('{"kind": "Status"}', rc=401)}
    run_gate(world, "E.0").expect("FAIL", "different client certificate")
