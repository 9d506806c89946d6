"""Counts what a health run reads to explain thousands of failing pods, for `bench.health`."""

from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch

from bench.health_pods import serve_lab
from rke2_acceptance.cluster.inventory.health_checks import CHECKS, explain_left_out
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.prefetch import prefetch
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.lab.api.objects import copy_json
from rke2_acceptance.lab.cluster.pod_status import mark_containers_waiting
from rke2_acceptance.lab.components.pods.faults import inject_pod_log
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.health.registry import list_run_checks, require_health_check
from rke2_acceptance.session.examining import Examiner
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Request, Result
lazy from rke2_acceptance.lab.model.world import World

_LONG_LOG: Final = f"{'a long line ' * 40}\n" * 600 + "Error: the settings are not valid"
_PODS_WITH_LOG: Final = 200
"""Only the pods that sort first get the log, because it would fill the lab's memory."""


def measure_failing_pods(pods: int) -> tuple[int, int]:
    """Return the number of requests for events and logs, and the bytes of their responses."""
    with (
        TemporaryDirectory(prefix="rke2-bench-") as name,
        serve_lab(Path(name), partial(_add_failing_pods, pods)) as inventory,
    ):
        rounds = run_health(load_inventory(inventory), Path(name))
    sizes = [
        len(result.body) if isinstance(result, HttpResponse) else 0
        for results in rounds
        for result in results
        if isinstance(result.request, KubeGet)
        if "/log?" in result.request.path or "/events?" in result.request.path
    ]
    return len(sizes), sum(sizes)


def run_health(cluster: Cluster, directory: Path) -> list[list[Result]]:
    """Run and explain all health checks, and return the results of each round of requests."""
    client = RemoteClient(cluster, BastionTransport(cluster))
    send = client._send_in_parallel
    rounds: list[list[Result]] = []

    def record(requests: Sequence[Request], **options: bool) -> list[tuple[Request, Result]]:
        pairs = list(send(requests, **options))
        if pairs:
            rounds.append([result for _, result in pairs])
        return pairs

    ledger = SimpleNamespace(
        read=lambda: SimpleNamespace(open_restore=None), folder=directory, run="bench"
    )
    run: Any = SimpleNamespace(cluster=cluster, client=client, ledger=ledger)
    examiner = Examiner(run)
    checks = [check for check in CHECKS if not explain_left_out(cluster, check.id)]
    with closing(client), patch.object(client, "_send_in_parallel", record):
        ids = [check.id for check in checks]
        prefetch(client, list_run_checks(cluster, ids), include_secrets=True)
        for check in checks:
            gate = SimpleNamespace(id=check.id, examines_nodes=False)
            attempt: Any = SimpleNamespace(gate=gate, facts={})
            try:
                require_health_check(HealthContext.without_history(cluster, client, check.id))
            except (CheckFailedError, InconclusiveError) as error:
                examiner.explain_failure(attempt, error)
    return rounds


def _add_failing_pods(pods: int, world: World) -> None:
    """Add crash-looping system pods. None has a controller, so each is a subject of its own."""
    model = world.objects.select("Pod", "kube-system", {"k8s-app": "kube-dns"})[0]
    del model["metadata"]["ownerReferences"]
    mark_containers_waiting(model, "CrashLoopBackOff", "back-off", world.now())
    for number in range(pods):
        pod = copy_json(model)
        labels = {"log": str(number < _PODS_WITH_LOG)}
        pod["metadata"] |= {"name": f"app-{number:06}", "uid": f"app-{number}", "labels": labels}
        world.objects.put(pod)
    inject_pod_log(world, "log=True", _LONG_LOG)
