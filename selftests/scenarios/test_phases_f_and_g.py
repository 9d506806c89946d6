"""Tests that the Ceph and Argo CD gates (F, G) give each scenario's verdicts."""

import json
import re
import shutil

import pytest

from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID, CEPH_POOL
from rke2_acceptance.procedures.gates import Phase, list_phase_gates
from rke2_acceptance.procedures.runbook.tables import phase_f, phase_f2
from selftests.passed import pass_all_before
from selftests.scenarios.comparing import (
    expected_with_prerequisites,
    ids,
    parametrize_scenarios,
    replay_and_compare,
    steps,
)
from selftests.scenarios.replay import replay

pytestmark = pytest.mark.thorough


EXPECTED_SUMMARIES = {
    ("before-the-flip", "F1.gw"): "does not set natgw_ceph_routing_enabled: true in ansible/",
    ("each-its-own-fault", "F1.a"): "bc:24:11:66:66:66 replies to ARP for 192.168.96.31",
    ("each-its-own-fault", "F1.nat"): "rule 2 of ip wetopi_nat postrouting (masquerade) is not",
    ("each-its-own-fault", "F1.c"): "drops Ceph's packets (from 192.168.96.0/20, port 3300, back",
    ("each-its-own-fault", "F1.6789"): "rke-cp01 to 192.168.96.10 port 6789: refused (using nc)",
    ("leg-without-link", "F1.a"): "eth2 is up but has no carrier, so no ARP reply can arrive",
    ("leg-without-link", "F1.gw"): "is on a link that is down",
    ("nodes-that-cannot-tell", "F1.a"): "`sudo -n busybox arping -D -c 3 -w 3 -I eth2",
    ("no-way-at-all", "F1.ping"): "no route to 192.168.96.10: `ping: connect: Invalid argument`",
    ("no-way-at-all", "F1.trace"): "to 192.168.96.10: `RTNETLINK answers: Invalid argument`",
    ("no-way-at-all", "F1.3300"): "rke-cp03 to 192.168.96.10 port 3300: no route (using nc)",
    ("no-way-at-all", "F1.6789"): "rke-cp03 to 192.168.96.10 port 6789: no route (using /dev/tcp)",
    ("other-ways", "F1.e"): "too long for the path, whose MTU is 1400 bytes",
}
EXPECTED_WARNINGS = {
    "nodes-that-cannot-tell": "only the route was checked on rke-platform02",
    "plan-drifted": "`network_device` drifted",
    "plan-other-resource": "the gateway was found by its VM ID",
    "routing-from-the-workstation": "the one on wetopi-ops01 is behind",
    "strangers-filtered": "every ping got a reply, so the drops are of other traffic",
}
EXPECTED_CAUSES = {
    "bound-and-not-mountable": "the node gets no answer from Ceph's monitors or OSDs",
    "claim-stays-pending": "the driver's call hangs",
    "examples-half-filled-in": "secret.example.yaml:1 contains a Ceph key",
    "healthy": "login and capabilities are untested until F2.bound",
    "image-stays": "because of the user's caps for the pool",
    "manager-silent": "the driver waits for Ceph's manager",
    "osd-host-blocked": "1 of 3 OSD hosts cannot be reached",
}


@pytest.fixture(scope="module")
def passed(tmp_path_factory):
    """Return reports in which every phase before F, and F0.plan, have passed."""
    reports = tmp_path_factory.mktemp("passed")
    pass_all_before(reports, Phase.F)
    result = replay(reports, None, "", "--gate=F0.plan")
    assert result.rc == 0, result.console
    return reports


def build_attest_options(reports):
    """Return the options that attest to the plan, the address and the return route."""
    lines = (reports / "lab" / "apply-log.jsonl").read_text().splitlines()
    facts = [line["facts"] for line in map(json.loads, lines) if line.get("gate") == "F0.plan"]
    return [
        f"--attest=F0.apply=applied {facts[-1]['plan']['sha256']}, see apply.txt",
        "--attest=F1.a=192.168.96.31 is allocated, not 192.168.96.10, says the owner of VLAN 2",
        "--attest=F1.b=the owner of Ceph has it in netplan",
        "--operator=Ana",
    ]


def test_secrets_of_the_plan_stay_in_the_plan(passed):
    """The plan's variables contain the Proxmox password."""
    for path in passed.rglob("*"):
        if path.is_file() and ".lab" not in path.parts:
            assert b"proxmox_password" not in path.read_bytes()


@parametrize_scenarios("ceph-lan")
def test_ceph_network(path, passed, tmp_path):
    reports = shutil.copytree(passed, tmp_path / "reports")
    gates = ids(phase_f.F0_GATES) + ([] if path.stem.startswith("plan-") else ids(phase_f.F1_GATES))
    options = [] if path.stem == "nobody-states-it" else build_attest_options(reports)
    run = replay_and_compare(
        reports,
        path,
        gates,
        *(option for option in options if "=F1" not in option or "F1.a" in gates),
    )
    for gate in gates:
        assert EXPECTED_SUMMARIES.get((path.stem, gate), "") in run.verdicts[gate][1]
    console = " ".join(run.console.split())
    assert EXPECTED_WARNINGS.get(path.stem, "") in console, run.console
    assert console.count("is behind") <= 1, run.console
    if path.stem == "healthy":
        assert "Ask Ceph's owner for all monitors" in console, run.console
    if path.stem == "healthy" or run.verdicts.get("F0.plan", ("",))[0] == "FAIL":
        assert "F0.apply needs the SHA-256" not in run.console
    if path.stem == "plan-cloud-init-too":
        assert run.console.count("may reboot the gateway") == 2, run.console
        assert re.search(r"F0.plan has read:\s+[0-9a-f]{64}", run.console), run.console
    if path.stem in {"each-its-own-fault", "other-ways"}:
        assert "explains" not in run.console
    if path.stem in {"leg-not-made", "leg-without-link"}:
        assert ("bootstrap.yml run" in run.console) == (path.stem == "leg-not-made")


@parametrize_scenarios("storage")
def test_storage(path, before):
    reports, gates = before(Phase.F, *ids(phase_f.F1_GATES)), ids(phase_f2.GATES)
    attestation = (
        f"--attest=F2.pre=clusterID {CEPH_FSID} is the fsid, pool {CEPH_POOL} is dedicated"
    )
    run = replay_and_compare(
        reports, path, gates, attestation, "--operator=ops", wanted=expected_with_prerequisites
    )
    assert list(run.verdicts) == gates
    assert EXPECTED_CAUSES.get(path.stem, "") in " ".join(run.console.split()), run.console
    assert steps(reports, "make Namespace") <= steps(reports, "remove Namespace")


def test_verbose_output_has_the_warnings_of_an_attested_gate(before):
    reports = before(Phase.F, *ids(phase_f.F1_GATES))
    attestation = f"--attest=F2.pre={CEPH_FSID}, pool {CEPH_POOL}"
    run = replay(reports, None, "", "-vv", "--gate=F2.enc-i,F2.pre", attestation, "--operator=ops")
    assert run.console.count("untested until F2.bound") == 1, run.console


@parametrize_scenarios("gitops")
def test_argo_cd(path, before):
    reports, gates = (
        before(Phase.G, argocd_sync=1.0, argocd_self_heal=2.0),
        ids(list_phase_gates(Phase.G)),
    )
    run = replay_and_compare(
        reports, path, gates, "--authorize=ops", wanted=expected_with_prerequisites
    )
    assert list(run.verdicts) == gates


def test_the_drift_drill_needs_authorization(before):
    reports = before(Phase.G)
    result = replay(reports, None, "", "--gate=G.4,G.6,G.7,G.9")
    assert result.verdicts["G.9"][0] == "UNAUTHORIZED", result.console


def test_a_cleanup_stop_lasts_until_all_release_conditions_are_met(before):
    reports = before(Phase.G)
    gone, healthy = reports / "gone.yaml", reports / "there.yaml"
    gone.write_text(
        "name: gone\nphase: g\nreplies:\n"
        "  - {host: rke-cp01, command: 'get secret repo-infra-https', stdout: ''}\n"
    )
    healthy.write_text("name: there\nphase: g\n")
    plaintext = reports / "plaintext.yaml"
    plaintext.write_text(
        "name: plaintext\nphase: g\nfaults:\n"
        "  - at-rest: {form: plaintext, namespace: argocd, name: repo-infra-https}\n"
    )
    revoked = ("--attest=G.4=token 7 revoked on GitHub", "--operator=Ana")
    authorization = ("--authorize=Ana", "--scope=G.4")

    def g4(path, *options):
        result = replay(reports, path, "", "--gate=G.4", *options)
        assert "Traceback" not in result.console
        assert result.unknown == []
        assert "does not count" not in result.console
        return result.verdicts["G.4"]

    # --authorize alone is not enough: --scope must name the gate.
    verdict, summary = g4(plaintext, "--authorize=Ana")
    assert (verdict, "CLEANUP STOP" in summary, "is deleted" in summary) == ("FAIL", True, False)
    verdict, summary = g4(healthy)
    assert (verdict, "CLEANUP STOP is active since" in summary) == ("FAIL", True)
    verdict, summary = g4(plaintext, *authorization)
    assert (verdict, "manual sign-off required" in summary) == ("UNKNOWN", True)
    verdict, summary = g4(gone, *revoked)
    assert (verdict, "is released" in summary) == ("UNKNOWN", True)
    assert g4(healthy)[0] == "PASS"
    verdict, summary = g4(plaintext, *authorization)
    assert (verdict, "it is deleted, as Ana authorized" in summary) == ("FAIL", True)
