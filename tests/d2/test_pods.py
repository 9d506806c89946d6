"""Phase D2, full validation: what short-lived pods show (runbook, D2); they are removed again."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import known
from rke2_acceptance.asking.findings import require_none
from rke2_acceptance.session.marks import gate
from rke2_acceptance.short_lived.scheduling import on_platform_workers, places
from rke2_acceptance.subjects.cilium.traffic.isolation_trial import Isolation
from rke2_acceptance.subjects.pods.dns import KUBERNETES_SERVICE, SHORT, facts, resolves_to_services

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.short_lived.trial import Trial
    from rke2_acceptance.subjects.pods.dns import Dns

    Record = Callable[[str, object], None]


@gate("D2.dns")
def test_the_kubernetes_service_resolves_from_a_pod(
    trial: Trial, dns: Dns, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: nslookup of the FQDN in a jessie-dnsutils pod is answered inside 10.68.0.0/16.

    STOP: DNS gate failing (zero parsed answers, or any answer outside 10.68.0.0/16).
    """
    (pod,) = trial.begin(trial.sleeping("rke2-dns-check", "dns_check"))
    trial.ready(pod, within=cluster.limits.dns_pod_ready)
    (answer,) = dns.asked(pod, KUBERNETES_SERVICE)
    record("lookup", facts(answer))
    require_none(resolves_to_services(answer, cluster))


@gate("D2.dns-utils")
def test_the_kubernetes_service_resolves_from_busybox(
    trial: Trial, dns: Dns, cluster: Cluster, record: Record
) -> None:
    """Runbook D2: `nslookup kubernetes.default` in busybox resolves into 10.68.0.0/16.

    STOP: DNS gate failing (zero parsed answers, or any answer outside 10.68.0.0/16).
    """
    (pod,) = trial.begin(trial.sleeping("dns-utils", "dns_utils"))
    trial.ready(pod, within=cluster.limits.dns_utils_ready)
    answer = dns.asked(pod, KUBERNETES_SERVICE)[0]
    # Recorded only: with no way out, what the cluster does not know is answered late, or never.
    short = known(lambda: dns.asked(pod, SHORT)[0])
    record("lookups", [facts(answer), facts(short)])
    require_none(resolves_to_services(answer, cluster))


@gate("D2.sched")
def test_pods_land_on_platform_workers(trial: Trial, cluster: Cluster, record: Record) -> None:
    """Runbook D2: a pod with nodeSelector `wetopi.io/role=platform` lands on a platform worker.

    STOP: sched-check not placed on a platform-labeled node.
    """
    labelled = trial.sleeping("rke2-sched-check", "sched_check", on=cluster.worker_label)
    unlabelled = trial.sleeping("rke2-sched-any", "sched_check")
    pods = trial.begin(labelled, unlabelled)
    landed = trial.landed(*pods, within=cluster.limits.dns_pod_ready)
    record("placement", places(landed))
    require_none(on_platform_workers(landed, cluster))


@gate("D2.netpol")
def test_a_default_deny_policy_drops_the_probe(trial: Trial, record: Record) -> None:
    """Runbook D2: under default-deny `wget -qO- --timeout=5 http://web` MUST fail (dropped).

    STOP: NetworkPolicy probe NOT dropped.
    """
    isolation = Isolation(trial)
    isolation.begin()
    require_none(isolation.deny())
    record("dropped", isolation.drop())
