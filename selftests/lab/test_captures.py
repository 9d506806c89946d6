"""Tests that the lab's output, streams and exit codes match captures of real programs."""

import json

import pytest

from selftests.lab.captures import load_captures, normalize
from selftests.lab.world import ETCDCTL, KUBECTL, TLS, ask, etcdctl, world_at

ETCD, CAPTURES = load_captures("etcd"), load_captures("kubernetes") | load_captures("network")
CP, OPS = "rke-cp01", "wetopi-ops01"
CURL = f"sudo -n curl -s --cacert {TLS}/server-ca.crt"
AUTHENTICATED_CURL = (
    f"{CURL} --cert {TLS}/client-kube-apiserver.crt --key {TLS}/client-kube-apiserver.key"
)
READYZ, BARE_KUBECTL = "https://127.0.0.1:6443/readyz", "/var/lib/rancher/rke2/bin/kubectl"
ANONYMOUS_KUBECTL = (
    f"{BARE_KUBECTL} --insecure-skip-tls-verify --kubeconfig=/dev/null "
    f"--server=https://127.0.0.1:6443"
)
ADDR, PING = "-4 addr show eth0", "ping -c 3 -i 0.2"
# Each state is a phase followed by the faults to inject.
ONE_DEAD, NO_QUORUM = ("c", ("etcd-member-down", "rke-cp03")), ("c", "etcd-quorum-lost")
NOT_READY, NO_VIP = ("c", ("api-not-ready", CP)), ("b", "vip-nowhere")


def normalize_text(stream):
    """Normalize the output and strip the final newline, which only the captures always have."""
    return normalize(stream).rstrip()


def sorted_lines(stream):
    return sorted(normalize_text(stream).splitlines())


def parse_health(stream):
    return sorted((row["health"], row.get("error")) for row in json.loads(stream))


def status_keys(stream):
    return [set(row["Status"]) for row in json.loads(stream)]


@pytest.mark.parametrize(
    ("label", "arguments", "state", "normalizer"),
    [
        ("member list", "member list", "c", sorted_lines),
        ("list with one dead", "member list", ONE_DEAD, sorted_lines),
        ("status with one dead", "endpoint status --cluster", ONE_DEAD, sorted_lines),
        ("health", "endpoint health --cluster", "c", sorted_lines),
        ("member list json", "member list -w json", "b", normalize_text),
        ("member list hex json", "--hex -w json member list", "b", normalize_text),
        ("status json", "endpoint status -w json", "b", normalize_text),
        ("no such certificate", "--cert=/nope --key=/nope member list", "b", normalize_text),
        ("no such command", "nosuchcmd", "b", normalize_text),
        ("health json", "endpoint health --cluster -w json", "c", parse_health),
        ("health json with one dead", "endpoint health --cluster -w json", ONE_DEAD, parse_health),
        ("status json with one dead", "endpoint status --cluster -w json", ONE_DEAD, status_keys),
    ],
)
def test_etcdctl_through_kubectl(label, arguments, state, normalizer):
    lab, real = etcdctl(world_at(*state), CP, arguments), ETCD[label]
    added = f"command terminated with exit code {real.rc}\n" if real.rc else ""
    assert (lab.rc, normalizer(lab.out)) == (real.rc, normalizer(real.out))
    assert normalize_text(lab.err) == normalize_text(real.err + added)


@pytest.mark.parametrize(
    ("label", "arguments"),
    [
        ("list", "member list"),
        ("serializable list", "member list --consistency=s"),
        ("health", "endpoint health"),
        ("health of the cluster", "endpoint health --cluster -w json"),
        ("status", "endpoint status -w json"),
    ],
)
def test_etcdctl_on_the_host_without_quorum(label, arguments):
    world = world_at(*NO_QUORUM)
    world.hosts[CP].files.add_binary("/usr/bin/etcdctl", "etcdctl")
    lab, real = ask(world, CP, f"{ETCDCTL} {arguments}"), ETCD[f"{label} without quorum"]
    assert (lab.rc, normalize_text(lab.out), normalize_text(lab.err)) == (
        real.rc,
        normalize_text(real.out),
        normalize_text(real.err),
    )


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("label", "line", "state"),
    [
        ("readyz", f"{KUBECTL} get --raw /readyz", "c"),
        ("readyz verbose", f"{KUBECTL} get --raw '/readyz?verbose'", "c"),
        ("curl with certificate", f"{AUTHENTICATED_CURL} {READYZ}", "c"),
        ("curl anonymous", "curl -sk https://10.72.0.20:6443/readyz", "c"),
        ("curl code only", f"curl -sk -o /dev/null -w '%{{http_code}}' {READYZ}", "c"),
        ("curl without client certificate", f"{CURL} {READYZ}", "c"),
        (
            "curl readyz verbose with etcd dead",
            f"{AUTHENTICATED_CURL} '{READYZ}?verbose'",
            NOT_READY,
        ),
        ("empty selector", f"{KUBECTL} -n kube-system get pods -l k8s-app=cilium", "c"),
        (
            "empty selector json",
            f"{KUBECTL} -n kube-system get pods -l k8s-app=cilium -o json",
            "c",
        ),
        ("exec in no pod", f"{KUBECTL} exec web-nosuch -- true", "c"),
        ("no such object", f"{KUBECTL} get storageclass nope", "c"),
        ("no such object ignored", f"{KUBECTL} get storageclass nope --ignore-not-found", "c"),
        ("no such resource type", f"{KUBECTL} get ciliumnodes.cilium.io", "c"),
        ("no credentials", f"{ANONYMOUS_KUBECTL} get nodes", "c"),
        ("nobody listens", f"{KUBECTL} --server=https://127.0.0.1:1 get nodes", "c"),
        ("kubeconfig not there", f"KUBECONFIG=/nope {BARE_KUBECTL} get nodes", "c"),
        ("taints", f"{KUBECTL} describe node rke-cp01 | grep -i taint", "d"),
        ("addr with the VIP", f"ip {ADDR}", "b"),
        ("addr on one line", "ip -4 -o addr show eth0", "b"),
        ("addr json", f"ip -j {ADDR}", "b"),
        ("loopback json", "ip -j -4 addr show lo", "b"),
        ("no such device", "ip -4 addr show nope0", "b"),
        ("addr without the VIP", f"ip {ADDR}", NO_VIP),
        ("addr with a /32", f"ip {ADDR}", ("b", ("vip-prefix", 32))),
        ("addr json with a /32", f"ip -j {ADDR}", ("b", ("vip-prefix", 32))),
        ("decoy", f"bash -c 'ip {ADDR} | grep -F 10.72.0.20'", (*NO_VIP, ("decoy-address", CP))),
        ("route on link", "ip route get 10.72.0.2", "b"),
        ("route through the gateway", "ip route get 192.168.96.10", "b"),
        ("ping", f"{PING} 10.72.0.20", "b"),
        ("ping of the largest packet", f"{PING} -M do -s 1472 10.72.0.20", "b"),
        ("ping of one byte more", f"{PING} -M do -s 1473 10.72.0.20", "b"),
    ],
)
def test_output_matches_the_capture(label, line, state):
    lab, real = ask(world_at(*state), OPS if PING in line else CP, line), CAPTURES[label]
    assert (lab.rc, normalize_text(lab.out), normalize_text(lab.err)) == (
        real.rc,
        normalize_text(real.out),
        normalize_text(real.err),
    )


def test_readyz_has_no_newline_and_reports_why_it_fails():
    raw = f"{KUBECTL} get --raw /readyz"
    assert {
        ask(world_at("c"), CP, line).out for line in (raw, f"{AUTHENTICATED_CURL} {READYZ}")
    } == {"ok"}
    lab, real = ask(world_at(*NOT_READY), CP, raw), CAPTURES["readyz with etcd dead"]
    # The capture is truncated in the middle of its long line.
    assert (lab.rc, lab.err.startswith(real.err.rstrip("\n"))) == (real.rc, True)


def test_tables_have_the_measured_columns():
    world = world_at("g")
    for label, line in (
        ("get nodes", "get nodes"),
        ("get nodes with a label column", "get nodes -L wetopi.io/role"),
        ("pods wide", "-n argocd get pods -o wide"),
    ):
        head, first, *_ = ask(world, CP, f"{KUBECTL} {line}").out.splitlines()
        assert head.split() == CAPTURES[label].out.splitlines()[0].split()
        assert all(first[: head.index(column)].endswith("   ") for column in ("STATUS", "AGE"))


@pytest.mark.parametrize(
    ("label", "port", "faults"),
    [("open", 6443, []), ("refused", 3300, []), ("timed out", 6443, [("host-unreachable", CP)])],
)
def test_nc(label, port, faults):
    lab = ask(world_at("b", *faults), OPS, f"nc.openbsd -vz -w 1 10.72.0.21 {port}")
    real = CAPTURES[f"nc {label}"]
    err = real.err.replace(f" {real.command.split()[-1]} ", f" {port} ")
    assert (lab.rc, lab.out, normalize(lab.err)) == (real.rc, real.out, normalize(err))


def test_unsupported_commands_fail():
    world = world_at("g")
    for result in (
        etcdctl(world, CP, "--hex -w json endpoint status"),
        etcdctl(world, CP, "get /registry/pods/default/web"),
        ask(world, CP, "sudo -n rke2 etcd-snapshot prune"),
        ask(world, CP, "sudo -n rke2 etcd-snapshot ls -o yaml"),
        ask(world, OPS, "~/bin/cilium config view"),
        ask(world, OPS, "~/bin/hubble observe --pod web -o jsonpb"),
        ask(world, OPS, "git -C ~/wetopi-infrastructure rev-parse --short HEAD"),
    ):
        assert (result.rc != 0, result.out, result.known) == (True, "", False)
