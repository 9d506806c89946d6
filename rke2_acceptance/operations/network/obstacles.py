"""Describes what keeps the test from running: no free address, a webhook, or the pods' lifetime."""

import re
import shlex
from typing import Final

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.messages.text import redact_start, sanitize
from rke2_acceptance.operations.network.hosts import get_default_backend
from rke2_acceptance.records.applylog.network import SUSPECTED
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.events import Event

_KUBELET_LOG: Final = "/var/lib/rancher/rke2/agent/logs/kubelet.log"
_MAX_EVENT_LENGTH: Final = 4096
_MAX_QUOTED_LENGTH: Final = 200
_FAILED_WEBHOOK: Final = re.compile(r'failed calling webhook "([a-z0-9][a-z0-9.-]{0,252})"')
# These errors show that the webhook has no pod, or that the call has arrived.
_FAULT_OF_WEBHOOK: Final = re.compile(
    r"no endpoints|not found|connection refused|x509|tls: |invalid webhook response|the server "
)
_WEBHOOK_HOST: Final = re.compile(r'Post "https://([^:/"]+)[:/"]')
_RELEASE_RESERVATIONS: Final = (
    "drain the node, remove the files below /var/lib/cni/networks whose addresses no pod has, "
    "and uncordon it; install iptables if it is missing, because that makes addresses leak"
)
_ADDRESS_REPAIRS: Final = {
    Cni.CANAL: _RELEASE_RESERVATIONS,
    Cni.FLANNEL: _RELEASE_RESERVATIONS,
    Cni.CALICO: "release those that `calicoctl ipam check` reports",
    Cni.CILIUM: "restart Cilium's pod on the node, which rebuilds its list of used addresses",
}


def quote_event(event: Event) -> str:
    """Quote an event, or the end of a long one, where Go's errors have their cause."""
    text = sanitize(event.summary, _MAX_EVENT_LENGTH)
    if len(text) > _MAX_QUOTED_LENGTH:
        text = f"…{redact_start(text, len(text))[-_MAX_QUOTED_LENGTH:]}"
    return excerpt(text)


def describe_exhausted_range(cluster: Cluster, node: str, event: Event) -> Finding:
    """Return the failure of a node on which the network plugin has no address for a new pod."""
    repair = _ADDRESS_REPAIRS.get(cluster.network.cni, "release them with the plugin's tools")
    error = shlex.quote(event.address_exhaustion)
    return Finding(
        f"{node} has no free pod address, so new pods cannot start there",
        where=node,
        code="network.exhausted",
        cause="network.exhausted",
        details=[
            quote_event(event),
            f"{SUSPECTED}deleted pods have leaked their addresses, or the range is too small",
        ],
        diagnose=[f"on {node}: sudo grep -F {error} {_KUBELET_LOG} | tail -n 3"],
        fix=[
            Fix("if running pods use all addresses, move some to other nodes or add a range"),
            Fix(f"if addresses have leaked, {repair}"),
        ],
    )


def describe_expired_pods(cluster: Cluster, node: str) -> Finding:
    """Return the finding for a node whose test took longer than its pod may live."""
    lifetime = format_timeout(cluster.limits.trial_lives)
    return Finding(
        f"the test did not finish within its pods' lifetime of {lifetime}",
        where=node,
        code="network.lifetime",
        cause="network.lifetime",
        level=Level.UNKNOWN,
        fix=[Fix("raise `trial_lives` under `limits:` in the inventory")],
    )


def describe_interruption(cluster: Cluster, reason: Finding) -> Finding:
    """Return the UNKNOWN finding for an error that ended the test."""
    if webhook := _FAILED_WEBHOOK.search(reason):
        return _describe_webhook(cluster, webhook[1], reason)
    return Finding(
        reason,
        where=reason.where or "cluster",
        code="network.unknown",
        cause=reason.cause or "network.unknown",
        level=Level.UNKNOWN,
    )


def _describe_webhook(cluster: Cluster, name: str, reason: Finding) -> Finding:
    """Return the finding for a webhook that must approve the test's objects but was not reached."""
    suspected = "the webhook is down or misconfigured"
    fix = [Fix("repair the webhook; `rke2-acceptance health` checks its pods")]
    host = _WEBHOOK_HOST.search(reason)
    is_external = host is not None and not host[1].endswith(".svc")
    if not is_external and not _FAULT_OF_WEBHOOK.search(reason):
        suspected = (
            "the pod network is broken between a server and the webhook's pod, since the API "
            "server calls webhooks through it; otherwise, that pod hangs or its port is closed"
        )
        backend = get_default_backend(cluster.network.cni)
        port = f" (UDP {backend.port} by default)" if backend else ""
        fix = [
            Fix(
                f"if the webhook's pod is Ready, make sure that the overlay's traffic{port} "
                "passes between its node and every server, and that their tunnels and routes "
                "exist"
            )
        ]
    if service := re.search(r'https://[a-z0-9-]+\.([a-z0-9][a-z0-9-]*)\.svc[:/"]', reason):
        diagnose = f"kubectl -n {service[1]} get pods -o wide"
    elif name.startswith("rancher.cattle.io"):
        diagnose = "kubectl -n cattle-system get pods -l app=rancher-webhook -o wide"
    else:
        diagnose = "kubectl get validatingwebhookconfigurations,mutatingwebhookconfigurations"
    return Finding(
        f"the test could not start, because the API server cannot call the webhook {name}",
        where="cluster",
        code="network.unknown",
        cause=f"webhook {name}",
        level=Level.UNKNOWN,
        details=[*reason.details, SUSPECTED + suspected],
        diagnose=[diagnose],
        fix=fix,
    )
