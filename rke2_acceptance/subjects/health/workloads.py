"""H14, H17 to H19, H21 and H22: pods, and what they need of Kubernetes."""

from __future__ import annotations

from datetime import timedelta
from itertools import chain
from typing import Any, Final

from msgspec import field

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import Misread
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.kube.kubectl import NotEmpty
from rke2_acceptance.asking.kube.pod import pod_of
from rke2_acceptance.asking.rows import Row, typed
from rke2_acceptance.subjects.health.look import Found, Look, Remark
from rke2_acceptance.subjects.health.nodes import Machines
from rke2_acceptance.subjects.health.objects import Item, Listed, Lists, Named
from rke2_acceptance.subjects.pods.health import state_of

_STUCK: Final = timedelta(minutes=15)
_SERVICE: Final = "kubernetes.io/service-name"
_LEASE: Final = 15
_RESTARTS: Final = 2


class _Container(Row, frozen=True):
    name: str
    state: dict[str, Any] = field(default_factory=dict)
    last_state: dict[str, Any] = field(default_factory=dict)


class _PodStatus(Row, frozen=True):
    container_statuses: tuple[_Container, ...] = ()


class _Pod(Item, frozen=True):
    status: _PodStatus = _PodStatus()


class _Holder(Row, frozen=True):
    holder_identity: str = ""
    renew_time: str = ""


class _Lease(Item, frozen=True):
    spec: _Holder = _Holder()


class _Condition(Row, frozen=True):
    type: str
    status: Any


class _Status(Row, frozen=True):
    conditions: tuple[_Condition, ...] = ()
    succeeded: int = 0


class _Conditioned(Item, frozen=True):
    """A chart, a job or an APIService."""

    status: _Status = _Status()

    def holds(self, condition: str) -> bool:
        return _Condition(condition, "True") in self.status.conditions


class _Endpoint(Row, frozen=True):
    conditions: dict[str, bool] = field(default_factory=dict)


class _Slice(Item, frozen=True):
    endpoints: tuple[_Endpoint, ...] = ()


class _Client(Row, frozen=True):
    service: Named | None = None


class _Webhook(Row, frozen=True):
    name: str
    client_config: _Client = _Client()
    failure_policy: str = ""


class _Webhooks(Item, frozen=True):
    webhooks: tuple[_Webhook, ...] = ()


def oom_kills(look: Look) -> Found:
    """Containers that ended so within a day; outside kube-system a remark."""
    for pod in look.items(Listed.PODS, _Pod):
        for each in pod.status.container_statuses:
            ended = each.state.get("terminated") or each.last_state.get("terminated") or {}
            when = fields.time_if_any(ended.get("finishedAt")) or look.now
            if ended.get("reason") == "OOMKilled" and (look.now - when).days < 1:
                found = pod.finding(f"{each.name} ran out of memory", "pod")
                yield found if pod.metadata.namespace == "kube-system" else Remark(found)


def pods(look: Look) -> Found:
    """None is stuck, none is restarted again and again."""
    found = [pod_of(each) for each in look.beside(Lists).items(Listed.PODS)]
    if not found:
        raise Misread("not one pod")
    look.grown("*", 0)
    for pod in found:
        then = Named(pod.name, pod.namespace).kubectl("describe", "pod")
        well = pod.healthy or (pod.finished and not pod.deleting)
        if not well and (pod.since is None or look.now - pod.since > _STUCK):
            seen = (
                f"the pod is {'Terminating' if pod.deleting else 'not Ready'} for over 15 minutes"
            )
            yield Finding(seen, where=str(pod), rows=[state_of(pod)], look=then)
        most = max((count for _, count in pod.logging), default=0)
        if most and (grown := look.grown(pod.uid, most)):
            kind = Remark if grown <= _RESTARTS else Finding
            yield kind(f"restarts in 24 hours: {grown}", where=str(pod), look=then)


def leaders(look: Look) -> Found:
    """Their pods are Running also when they do nothing; their Leases are not renewed then."""
    leases = {each.metadata.name: each.spec for each in look.items(Listed.LEASES, _Lease)}
    asked = look.beside(Lists).answer(Listed.LEASES).at
    for name in ("kube-scheduler", "kube-controller-manager"):
        spec = leases.get(name, _Holder())
        then = f"kubectl -n kube-system logs -l component={name}"
        holder = spec.holder_identity.partition("_")[0]
        if holder not in {node.name for node in look.cluster.control_planes}:
            yield Finding("no control plane holds its Lease", where=name, look=then)
            continue
        renewed = fields.is_time(spec.renew_time, "renewTime")
        skew = look.beside(Machines).skew(look.cluster.node(holder))
        if (asked - renewed).total_seconds() + skew.ahead - skew.within > _LEASE:
            said = f"its Lease was last renewed {renewed:%Y-%m-%d %H:%M:%S}Z"
            yield Finding(said, where=name, look=then)


def charts(look: Look) -> Found:
    """RKE2 installs its own by jobs, and tells nobody when one fails."""
    for chart in look.items(Listed.CHARTS, _Conditioned):
        if chart.holds("Failed"):
            yield chart.finding("its installation failed", "helmchart")
    for job in look.items(Listed.JOBS, _Conditioned):
        if "/helm-install-" in str(job.metadata) and not job.status.succeeded:
            then = Named(f"job/{job.metadata.name}", job.metadata.namespace).kubectl("logs")
            kind = Finding if job.holds("Failed") or job.older(look.now - _STUCK) else Remark
            yield kind("the job is not complete", where=str(job.metadata), look=then)


def webhooks(look: Look) -> Found:
    """One that must be asked and cannot be refuses every change that it is about."""
    served = {
        (typed(each.metadata.namespace, NotEmpty), each.metadata.labels.get(_SERVICE))
        for each in look.items(Listed.ENDPOINTS, _Slice)
        if any(one.conditions.get("ready", True) for one in each.endpoints)
    }
    for each in chain(*(look.items(e, _Webhooks) for e in (Listed.VALIDATING, Listed.MUTATING))):
        for hook in (hook for hook in each.webhooks if hook.failure_policy != "Ignore"):
            if (to := hook.client_config.service) and (to.namespace, to.name) not in served:
                seen = f"webhook {hook.name} has no ready endpoint"
                rows = ["the API refuses every change that the webhook is about"]
                then = to.kubectl("describe", "service")
                yield Finding(seen, where=str(each.metadata), rows=rows, look=then)


def apiservices(look: Look) -> Found:
    """While one is away, no namespace can be removed."""
    if not look.beside(Lists).items(Listed.APISERVICES):
        raise Misread("not one APIService")
    for each in look.items(Listed.APISERVICES, _Conditioned):
        if not each.holds("Available"):
            yield each.finding("the APIService is not Available", "apiservice")
