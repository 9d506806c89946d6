"""Takes back the release of a node, so that system-upgrade-controller cannot start it later.

Removing the label is not enough, because the controller keeps a Job whose pod has not started.
"""

import json
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import Job
from rke2_acceptance.cluster.queries.prefetch import RefreshingClient
from rke2_acceptance.cluster.queries.requests import KUBERNETES, HttpResponse, KubeChange
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.operations.roll_checks.plans import Plan, Plans
from rke2_acceptance.operations.roll_checks.upgrade_jobs import UpgradeJobs
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.model import Object
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.drills.plan import PlanningClient
lazy from rke2_acceptance.operations.roll_checks.upgrade_jobs import ControllerState

RESYNC_ANNOTATION: Final = "rke2-acceptance.cattle.io/resync"
"""Changing this annotation makes the controller look at a Plan again.

The controller copies annotations into the pod template of its Jobs unless their key contains
`cattle.io/`. Another key would therefore change the running Jobs of the other agents of a batch.
"""
_POLL_SECONDS: Final = 0.25
_RETRY_STATUSES: Final = frozenset({404, 409})
_DELETE_JOB: Final = "delete a job that has not started"
_DELETE_POD: Final = "delete a pod that has not started"
_RESYNC_PLAN: Final = "annotate a Plan whose status is out of date"


@dataclass
class Withdrawal:
    """Removes the label from nodes, after the Jobs that could still start on them.

    A pod can start at any moment, and must then not be killed. The Job is therefore deleted without
    its pods, and each pod only if it has not changed since it was seen waiting. The label goes
    last, so that a run that is killed halfway leaves no Job behind on a node without the label.

    Attributes:
        log_step: Writes a step to the apply log.
        unlabelled: The value of the label for each node from which it was removed.
        deleted_jobs: The nodes whose Job was deleted.
        running: The nodes whose Job has begun, and which therefore keep their label.
    """

    cluster: Cluster
    client: Client
    log_step: Callable[..., object]
    unlabelled: dict[str, str] = field(default_factory=dict, init=False)
    deleted_jobs: set[str] = field(default_factory=set, init=False)
    running: set[str] = field(default_factory=set, init=False)

    def withdraw(self, names: Collection[str] | None = None) -> None:
        """Withdraw these nodes, or all nodes, and confirm that nothing can start on them.

        Raises:
            InconclusiveError: The API did not respond, or a Job or a pod did not go away.
        """
        deadline = Deadline(self.cluster.limits.kubectl)
        annotated: set[str] = set()
        while True:
            state = UpgradeJobs(self.cluster, RefreshingClient(self.client)).state()
            candidates = state.released.keys() | state.jobs.keys() if names is None else names
            unfinished = [name for name in sorted(candidates) if self._advance(state, name)]
            outdated = [] if unfinished else state.list_outdated_plans()
            for plan in outdated:
                if str(plan) not in annotated:
                    annotated.add(str(plan))
                    self._send(_RESYNC_PLAN, _build_resync(self.cluster, _get_path(plan)))
            # A controller that does not update its Plan starts no Job either.
            if not unfinished and (not outdated or deadline.expired):
                return
            if deadline.expired:
                observed = f"the job that upgrades {sanitize(unfinished[0], 253)} is still there"
                hint = Diagnose("kubectl get jobs,pods -A -l upgrade.cattle.io/node")
                raise InconclusiveError(Finding(observed, hint=hint))
            time.sleep(_POLL_SECONDS)

    def set_label(self, name: str, value: str | None) -> None:
        """Log the change, and then set or remove the node's label."""
        title = f"{'set' if value else 'remove'} the label {RELEASE_LABEL}"
        command = f"PATCH /api/v1/nodes/{name}"
        self.log_step(title, node=name, host=KUBERNETES, state="sending", command=command)
        Plans(self.cluster, self.client).set_label.refresh(name, value)
        self.log_step(title, node=name, host=KUBERNETES, state="done")

    def _advance(self, state: ControllerState, name: str) -> bool:
        """Take the next step for one node, and return whether it has to be looked at again."""
        jobs = state.get_jobs(name)
        if jobs.is_changing_node:
            self.running.add(name)
            # The controller may delete the running Job of a node that it no longer selects.
            if label := self.unlabelled.pop(name, None):
                self.set_label(name, label)
            return False
        self.running.discard(name)
        if jobs.unfinished_jobs:
            for job in jobs.unfinished_jobs:
                if not job.deleting and self._delete(job, name):
                    self.deleted_jobs.add(name)
        elif jobs.waiting_pods:
            for pod in jobs.waiting_pods:
                self._delete(pod, name)
        elif node := state.released.get(name):
            self.set_label(name, None)
            self.unlabelled[name] = node.get_label(RELEASE_LABEL) or ""
        else:
            return False
        return True

    def _delete(self, item: Job | PodObject, name: str) -> bool:
        """Delete a Job or a pod, and return False if it has changed since it was read."""
        title = _DELETE_JOB if isinstance(item, Job) else _DELETE_POD
        conditions = {"uid": item.uid, "resourceVersion": item.metadata.resource_version}
        options: dict[str, object] = {"preconditions": conditions}
        if isinstance(item, Job):
            options["propagationPolicy"] = "Orphan"
        timeout = self.cluster.limits.kubectl
        request = KubeChange("DELETE", _get_path(item), timeout, json.dumps(options))
        return self._send(title, request, name)

    def _send(self, title: str, request: KubeChange, name: str | None = None) -> bool:
        """Log and send a change, and return False if its object has changed or is gone."""
        command = f"{request.method} {request.path}"
        self.log_step(title, node=name, host=KUBERNETES, state="sending", command=command)
        result = self.client.refresh([request])[request]
        status = result.status if isinstance(result, HttpResponse) else None
        if status in _RETRY_STATUSES:
            return False
        if status != 202:
            objects.parse_response(result, str)
        self.log_step(title, node=name, host=KUBERNETES, state="done")
        return True


def _get_path(item: Object) -> str:
    """Return the API path of an object."""
    return item.path_of(quote(item.name, safe=""), quote(item.namespace, safe=""))


def _build_resync(cluster: Cluster, path: str) -> KubeChange:
    """Return the request that gives a Plan a new value of the annotation."""
    patch = {"metadata": {"annotations": {RESYNC_ANNOTATION: datetime.now(UTC).isoformat()}}}
    return KubeChange("PATCH", path, cluster.limits.kubectl, json.dumps(patch))


def plan_withdrawal(cluster: Cluster, client: PlanningClient, names: Collection[str]) -> None:
    """Add to the plan the changes that withdrawing these nodes may need."""
    UpgradeJobs(cluster, client).state.refresh()
    timeout = cluster.limits.kubectl
    for title, request in (
        (_DELETE_JOB, KubeChange("DELETE", Job.path_of("<job>", "<namespace>"), timeout)),
        (_DELETE_POD, KubeChange("DELETE", PodObject.path_of("<pod>", "<namespace>"), timeout)),
        (_RESYNC_PLAN, KubeChange("PATCH", Plan.path_of("<plan>", "<namespace>"), timeout)),
    ):
        client.announce_change(title, f"{request.method} {request.path}")
        client.refresh([request])
    for name in names:
        client.announce_change(f"remove the label from {name}", f"PATCH /api/v1/nodes/{name}")
        Plans(cluster, client).set_label.refresh(name, None)
