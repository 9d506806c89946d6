"""The way to Ceph, a volume's life and Argo CD end as each scenario says (F, G)."""

import json
import shutil

import pytest

from rke2_acceptance.gates import Phase, f1, f2, list_phase_gates, phase_f
from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID, CEPH_POOL
from selftests.passed import pass_all_before
from selftests.scenarios.comparing import (
    as_expected,
    each_of,
    ids,
    in_turn,
    steps,
)
from selftests.scenarios.replay import replay

SAYS = {
    ("before-the-flip", "F1.gw"): "does not set natgw_ceph_routing_enabled: true in ansible/",
    ("each-its-own-fault", "F1.a"): "bc:24:11:66:66:66 answers ARP for 192.168.96.31",
    ("each-its-own-fault", "F1.nat"): "rule 2 of ip wetopi_nat postrouting (masquerade) is not",
    ("each-its-own-fault", "F1.c"): "drops Ceph's packets (from 192.168.96.0/20, port 3300, back",
    ("each-its-own-fault", "F1.6789"): "rke-cp01 to 192.168.96.10 port 6789: refused (by nc)",
    ("leg-without-link", "F1.a"): "eth2 is up and has no carrier, so that nobody can answer ARP",
    ("leg-without-link", "F1.gw"): "is on a link that is down",
    ("nodes-that-cannot-tell", "F1.a"): "`sudo -n busybox arping -D -c 3 -w 3 -I eth2",
    ("nodes-that-cannot-tell", "F1.trace"): "no usable traceroute or tracepath",
    ("no-way-at-all", "F1.ping"): "no route to 192.168.96.10: `ping: connect: Invalid argument`",
    ("no-way-at-all", "F1.trace"): "to 192.168.96.10: `RTNETLINK answers: Invalid argument`",
    ("no-way-at-all", "F1.3300"): "rke-cp03 to 192.168.96.10 port 3300: no route (by nc)",
    ("no-way-at-all", "F1.6789"): "rke-cp03 to 192.168.96.10 port 6789: no route (by /dev/tcp)",
    ("other-ways", "F1.e"): "too long for the way, which takes 1400 bytes at most",
    ("strangers-filtered", "F1.d"): "every echo came back, so they are somebody else's",
}


@pytest.fixture(scope="module")
def passed(tmp_path_factory):
    """Reports in which everything before F was passed, and the plan was judged."""
    reports = tmp_path_factory.mktemp("passed")
    pass_all_before(reports, Phase.F)
    ended = replay(reports, None, "", "--gate=F0.plan")
    assert ended.rc == 0, ended.console
    return reports


def statements(reports):
    """What a named human says: the plan by its SHA-256, the address, the return route."""
    lines = (reports / "lab" / "apply-log.jsonl").read_text().splitlines()
    facts = [line["facts"] for line in map(json.loads, lines) if line.get("gate") == "F0.plan"]
    return [
        f"--attest=F0.apply=applied {facts[-1]['plan']['sha256']}, see apply.txt",
        "--attest=F1.a=192.168.96.31 is allocated, not 192.168.96.10, says the owner of VLAN 2",
        "--attest=F1.b=the owner of Ceph has it in netplan",
        "--operator=Ana",
    ]


def test_secrets_of_the_plan_stay_in_the_plan(passed):
    """The variables hold the password of Proxmox."""
    for path in passed.rglob("*"):
        if path.is_file() and ".lab" not in path.parts:
            assert b"proxmox_password" not in path.read_bytes()


@each_of("ceph-lan")
def test_the_way_to_ceph(path, passed, tmp_path):
    reports = shutil.copytree(passed, tmp_path / "reports")
    gates = ids(phase_f.GATES) + ([] if path.stem.startswith("plan-") else ids(f1.GATES))
    said = [] if path.stem == "nobody-states-it" else statements(reports)
    run = as_expected(reports, path, gates, *(e for e in said if "=F1" not in e or "F1.a" in gates))
    for gate in gates:
        assert SAYS.get((path.stem, gate), "") in run.verdicts[gate][1]


@each_of("storage")
def test_storage(path, before):
    reports, gates = before(Phase.F, *ids(f1.GATES)), ids(f2.GATES)
    stated = f"--attest=F2.pre=clusterID {CEPH_FSID} is the fsid, pool {CEPH_POOL} is dedicated"
    run = as_expected(reports, path, gates, stated, "--operator=ops", wanted=in_turn)
    assert list(run.verdicts) == gates
    assert steps(reports, "make Namespace") <= steps(reports, "remove Namespace")


@each_of("gitops")
def test_argo_cd(path, before):
    reports, gates = (
        before(Phase.G, argocd_sync=1.0, argocd_self_heal=2.0),
        ids(list_phase_gates(Phase.G)),
    )
    run = as_expected(reports, path, gates, "--authorize=ops", wanted=in_turn)
    assert list(run.verdicts) == gates


def test_nobody_authorized_the_drift_drill(before):
    reports = before(Phase.G)
    ended = replay(reports, None, "", "--gate=G.4,G.6,G.7,G.9")
    assert ended.verdicts["G.9"][0] == "UNAUTHORIZED", ended.console


def test_a_cleanup_stop_lasts_until_everything_that_ends_it_is_seen(before):
    reports = before(Phase.G)
    gone, there = reports / "gone.yaml", reports / "there.yaml"
    gone.write_text(
        "name: gone\nphase: g\nreplies:\n"
        "  - {host: rke-cp01, command: 'get secret repo-infra-https', stdout: ''}\n"
    )
    there.write_text("name: there\nphase: g\n")
    plaintext = reports / "plaintext.yaml"
    plaintext.write_text(
        "name: plaintext\nphase: g\nfaults:\n"
        "  - at-rest: {form: plaintext, namespace: argocd, name: repo-infra-https}\n"
    )
    revoked = ("--attest=G.4=token 7 revoked on GitHub", "--operator=Ana")
    named = ("--authorize=Ana", "--scope=G.4")

    def g4(path, *options):
        ended = replay(reports, path, "", "--gate=G.4", *options)
        assert "Traceback" not in ended.console
        assert ended.unknown == []
        assert "does not count" not in ended.console
        return ended.verdicts["G.4"]

    # To authorize is not enough: the gate itself must be named.
    verdict, why = g4(plaintext, "--authorize=Ana")
    assert (verdict, "CLEANUP STOP" in why, "is deleted" in why) == ("FAIL", True, False)
    verdict, why = g4(there)
    assert (verdict, "CLEANUP STOP stands since" in why) == ("FAIL", True)
    verdict, why = g4(plaintext, *named)
    assert (verdict, "needs your word" in why) == ("UNKNOWN", True)
    verdict, why = g4(gone, *revoked)
    assert (verdict, "is released" in why) == ("UNKNOWN", True)
    assert g4(there)[0] == "PASS"
    verdict, why = g4(plaintext, *named)
    assert (verdict, "it is deleted, as Ana authorized" in why) == ("FAIL", True)
