"""What the first card must say under each fault of the lab with real pods."""

import re
from dataclasses import replace
from typing import Final

from machines import topology
from machines.pods import faults, workload_faults
from machines.pods.cards import ExpectedCard

_AGENT: Final = (faults.AGENT.name,)
_SERVER: Final = (faults.SERVER.name,)
HELM_LOG_ATTEMPTS: Final = 200
"""helm-controller keeps replacing the Job of a failed release, so its log is often not there."""


def _expect_error(culprit: str, error: str) -> ExpectedCard:
    """Return a health card that quotes this error, and whose commands show it too."""
    return ExpectedCard("health", (culprit,), cause=re.escape(error), evidence=re.escape(error))


WORKLOAD_CARDS: Final = {
    "registry-speaks-http": ExpectedCard(
        "health",
        (workload_faults.REGISTRY_USER,),
        cause="plain HTTP",
        # The wording depends on whether the registry's reply to the handshake has a status line.
        evidence="HTTP response to HTTPS client|does not look like a TLS handshake",
    ),
    "secret-missing": _expect_error(
        workload_faults.SECRET_USER, f'secret "{workload_faults.MISSING_SECRET}" not found'
    ),
    "pod-security-refuses": _expect_error(workload_faults.COREDNS, "violates PodSecurity"),
    "cloud-provider-taint": ExpectedCard(
        "health",
        (topology.NODES[0].name, workload_faults.CLOUD_TAINT),
        cause="no cloud controller",
        evidence=workload_faults.CLOUD_TAINT,
    ),
    "corefile-syntax-error": _expect_error(
        workload_faults.COREDNS, f"Unknown directive '{workload_faults.MISSPELLED_DIRECTIVE}'"
    ),
    "chart-bad-values": replace(
        _expect_error(workload_faults.CHART, workload_faults.INVALID_ADDRESS),
        attempts=HELM_LOG_ATTEMPTS,
    ),
}
"""The cards of the faults whose cause can be read through the API alone."""

EXPECTED_CARDS: Final = {
    **WORKLOAD_CARDS,
    "route-deleted": ExpectedCard(
        "network", _AGENT, cause=rf"no route .*{faults.PEER.name}", evidence=r"dev eth0"
    ),
    "tunnel-deleted": ExpectedCard(
        "network", _AGENT, cause=r"no .*flannel\.1", evidence=r'"flannel\.1" does not exist'
    ),
    "addresses-exhausted": ExpectedCard(
        "network", _AGENT, cause="no IP addresses available", evidence="no IP addresses available"
    ),
    "webhook-port-closed": ExpectedCard(
        "health", (faults.WEBHOOK,), cause=faults.CLOSED_PORT_ERROR, evidence=":8443"
    ),
    "containerd-frozen": ExpectedCard(
        "health", _AGENT, cause="containerd hangs", evidence=r"deadline exceeded|\d T.* containerd"
    ),
    "kubelet-bad-flag": ExpectedCard(
        "health",
        _AGENT,
        cause="unknown flag: --container-runtime",
        evidence="unknown flag: --container-runtime",
    ),
    "etcd-frozen": ExpectedCard("health", _SERVER, cause="etcd hangs", evidence=r"\d T.* etcd"),
    "etcd-port-in-use": ExpectedCard(
        "health",
        _SERVER,
        cause="2379: bind: address already in use",
        evidence="2379: bind: address already in use|:2379 .*python3",
    ),
    "etcd-database-damaged": ExpectedCard(
        "health", _SERVER, cause="database.* (damaged|corrupt)", evidence="panic: "
    ),
    "apiserver-bad-flag": ExpectedCard(
        "health",
        _SERVER,
        cause="unknown flag: --insecure-port",
        evidence="unknown flag: --insecure-port",
    ),
    "two-servers-cut-off": ExpectedCard(
        "health",
        tuple(machine.name for machine in faults.CUT_OFF_SERVERS),
        cause="quorum",
        evidence=":2380: (connect: no route to host|i/o timeout)",
    ),
}
