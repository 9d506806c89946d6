"""Phase D2, full validation: the gates that run temporary pods (runbook, D2)."""

from dataclasses import replace
from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, require_no_findings
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.ownership import format_run_scoped_name
from rke2_acceptance.cluster.queries.results import value_or_unknown
from rke2_acceptance.components.cilium.network_policy import (
    HTTP_PORT,
    NGINX_PATHS,
    NetworkPolicyScenario,
)
from rke2_acceptance.components.pods.dns import (
    KUBERNETES_SERVICE_SHORT,
    check_resolves_to_service_cidr,
    get_kubernetes_service_name,
    summarize_dns_lookup,
)
from rke2_acceptance.drills.sandbox import manifests
from rke2_acceptance.drills.sandbox.sandbox import (
    check_pods_on_platform_workers,
    describe_pod_placements,
)

from ..helpers import Record, join_words

if TYPE_CHECKING:
    from rke2_acceptance.api import Cluster, Sandbox
    from rke2_acceptance.components.pods.dns import Dns


@gate(
    "D2.dns",
    claim="the kubernetes service's FQDN resolves from a pod to an address in the service CIDR",
    label="cluster DNS answers a pod",
)
def test_the_kubernetes_service_resolves_from_a_pod(
    sandbox: Sandbox, dns: Dns, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: nslookup of the FQDN in a jessie-dnsutils pod is answered inside 10.68.0.0/16.

    STOP: DNS gate failing (zero parsed answers, or any answer outside 10.68.0.0/16).
    """
    (pod,) = sandbox.start(sandbox.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    sandbox.wait_until_ready(pod, within=cluster.limits.dns_pod_ready)
    (lookup,) = dns.lookups(pod, get_kubernetes_service_name(cluster))
    record("lookup", summarize_dns_lookup(lookup))
    require_no_findings(check_resolves_to_service_cidr(lookup, cluster))
    addresses = join_words(answer.address for answer in lookup.answers)
    record("observed", f"In a dnsutils pod, {lookup.name} resolved to {addresses}.")


@gate(
    "D2.dns-utils",
    claim="the kubernetes service's FQDN resolves from busybox to an address in the service CIDR",
    label="cluster DNS answers busybox",
)
def test_the_kubernetes_service_resolves_from_busybox(
    sandbox: Sandbox, dns: Dns, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `nslookup kubernetes.default` in busybox resolves into 10.68.0.0/16.

    STOP: DNS gate failing (zero parsed answers, or any answer outside 10.68.0.0/16).
    """
    (pod,) = sandbox.start(sandbox.build_idle_pod_spec("dns-utils", "dns_utils"))
    sandbox.wait_until_ready(pod, within=cluster.limits.dns_utils_ready)
    lookup = dns.lookups(pod, get_kubernetes_service_name(cluster))[0]
    # This is only recorded: without internet access, names outside the cluster can time out.
    short_lookup = value_or_unknown(lambda: dns.lookups(pod, KUBERNETES_SERVICE_SHORT)[0])
    record("lookups", [summarize_dns_lookup(lookup), summarize_dns_lookup(short_lookup)])
    require_no_findings(check_resolves_to_service_cidr(lookup, cluster))
    addresses = join_words(answer.address for answer in lookup.answers)
    record("observed", f"In a busybox pod, {lookup.name} resolved to {addresses}.")


@gate(
    "D2.sched",
    claim="pods with and without the platform node selector are scheduled on platform workers",
    label="pods land on platform workers",
)
def test_pods_land_on_platform_workers(sandbox: Sandbox, cluster: Cluster, record: Record) -> None:
    """Runbook D2: a pod with nodeSelector `wetopi.io/role=platform` lands on a platform worker.

    STOP: sched-check not placed on a platform-labeled node.
    """
    labelled = sandbox.build_idle_pod_spec(
        "rke2-sched-check", "sched_check", node_selector=cluster.worker_label
    )
    unlabelled = sandbox.build_idle_pod_spec("rke2-sched-any", "sched_check")
    pods = sandbox.start(labelled, unlabelled)
    scheduled = sandbox.wait_until_scheduled(*pods, within=cluster.limits.dns_pod_ready)
    record("placement", describe_pod_placements(scheduled))
    require_no_findings(check_pods_on_platform_workers(scheduled, cluster))
    nodes = dict.fromkeys(pod.node for pod in scheduled.values() if pod)
    record("observed", f"The two test pods were scheduled on {join_words(nodes)}.")


@gate(
    "D2.netpol",
    claim="a default-deny NetworkPolicy blocks a request that succeeded without the policy",
    label="a default-deny NetworkPolicy drops traffic",
)
def test_a_default_deny_policy_drops_the_probe(sandbox: Sandbox, record: Record) -> None:
    """Runbook D2: under default-deny `wget -qO- --timeout=5 http://web` MUST fail (dropped).

    STOP: NetworkPolicy probe NOT dropped.
    """
    limits = sandbox.cluster.limits
    server = replace(sandbox.build_server_pod_spec("web", "netpol_web"), writable_paths=NGINX_PATHS)
    web, probe = sandbox.start(server, sandbox.build_idle_pod_spec("probe", "netpol_probe"))
    sandbox.create(manifests.build_service(sandbox.namespace, server, HTTP_PORT, sandbox.run))
    sandbox.wait_until_ready(web, probe, within=limits.dns_pod_ready)
    isolation = NetworkPolicyScenario(sandbox, web, probe, within=limits.trial_settles)
    isolation.require_reachable()

    policy = format_run_scoped_name("default-deny", sandbox.run)
    sandbox.create(manifests.build_default_deny_policy(sandbox.namespace, policy, sandbox.run))
    require_no_findings(isolation.check_dropped())
    if sandbox.cluster.has(Part.HUBBLE) and sandbox.cluster.has(Part.CILIUM_CLI):
        record("dropped", isolation.wait_for_dropped_flows())
        proof = "Hubble showed the dropped flow."
    else:
        isolation.require_server_still_ready()
        record("dropped", "the probe timed out; there is no Hubble to show the dropped flow")
        proof = "The server stayed Ready."
    record(
        "observed",
        "The probe reached the server before the default-deny policy, and timed out under it. "
        f"{proof}",
    )
