"""Runs `rke2-acceptance health` on real kubelets, first while healthy and then with broken pods."""

import base64
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from machines import cluster, health, workers
from machines.pods import layer
from machines.pods.cluster import list_objects
from machines.suite import UnexpectedResultError
lazy from machines.steps import Step

_NAMESPACE: Final = "broken"
_CHART_DIR: Final = Path(__file__).parent / "broken-chart"
_GRACE_PERIOD_SECONDS: Final = 30
"""Replaces the 15 minutes for which health lets a pod start or a chart's job run."""
_FAULT_TIMEOUT_SECONDS: Final = 240.0


@dataclass(frozen=True, slots=True)
class BrokenWorkload:
    """A fault, the text by which a real kubelet shows it, and how health must name it."""

    description: str
    pod: str
    pod_status: str
    code: str
    texts: tuple[str, ...]

    def is_visible(self, pods: list[dict[str, Any]]) -> bool:
        """Return whether the status of one of these pods shows the fault."""
        return any(
            self.pod in pod["metadata"]["name"] and self.pod_status in json.dumps(pod["status"])
            for pod in pods
        )

    def require_in(self, findings: list[dict[str, Any]]) -> None:
        """Raise `UnexpectedResultError` unless one finding has the code and all of the texts."""
        for finding in findings:
            text = json.dumps(finding)
            if finding["id"].startswith(self.code) and all(part in text for part in self.texts):
                return
        identifiers = [finding["id"] for finding in findings]
        raise UnexpectedResultError(f"no {self.code} with {self.texts} among {identifiers}")


_EXPECTED: Final = (
    BrokenWorkload("a crash loop", "crashes", "CrashLoopBackOff", "H17.crash-loop", ("crashes",)),
    BrokenWorkload("an OOM kill", "needs-memory", "OOMKilled", "H14.container", ("needs-memory",)),
    BrokenWorkload(
        "a missing image",
        "has-no-image",
        "ImagePullBackOff",
        "H17.not-ready",
        ("has-no-image", "example/missing:1.0"),
    ),
    BrokenWorkload(
        "a failed chart", "helm-install", "CrashLoopBackOff", "H19.incomplete", ("broken-chart",)
    ),
    BrokenWorkload(
        "an eviction",
        "writes-too-much",
        "Evicted",
        "H34.evictions",
        ("writes-too-much", "EmptyDir"),
    ),
)


def _verify_health_is_green(directory: Path, step: Step) -> None:
    """Run health twice, because the second run also judges the metrics of the kubelets."""
    for ordinal in ("first", "second"):
        with step(f"real pods: the {ordinal} health run is green"):
            health.require_health_passes(directory / "health")


def verify_broken_pods(directory: Path, step: Step) -> None:
    """Break five workloads at once, and require that health names each and fails nothing else."""
    findings: list[dict[str, Any]] = []
    _verify_health_is_green(directory, step)
    with step("real pods: health fails on five broken workloads"), _break_workloads(directory):
        result = health.run_health_command(
            directory / "health", "--format=json", limits={"transition": _GRACE_PERIOD_SECONDS}
        )
        if result.returncode != 1:
            raise UnexpectedResultError(f"exit {result.returncode}, expected 1\n{result.stderr}")
        findings = json.loads(result.stdout)["findings"]
        if unrelated := [
            finding["id"]
            for finding in findings
            if finding["level"].upper() != "WARN" and f"{_NAMESPACE}/" not in finding["id"]
        ]:
            raise UnexpectedResultError(f"health also failed {unrelated}")
    for expected in _EXPECTED:
        with step(f"real pods: health names {expected.description}"):
            expected.require_in(findings)


@contextmanager
def _break_workloads(directory: Path) -> Iterator[None]:
    """Create the broken workloads, wait until each has failed, and remove them afterwards."""
    archive = directory / "broken-chart.tgz"
    layer.pack_chart(_CHART_DIR, archive)
    chart = {
        "apiVersion": "helm.cattle.io/v1",
        "kind": "HelmChart",
        "metadata": {"name": _CHART_DIR.name, "namespace": _NAMESPACE},
        "spec": {"chartContent": base64.b64encode(archive.read_bytes()).decode()},
    }
    workers.apply_manifest("broken-pods")
    try:
        cluster.kubectl("apply", "--filename=-", stdin=json.dumps(chart))
        unseen = set(_EXPECTED)
        workers.wait_until_passing(lambda: _check_faults_seen(unseen), _FAULT_TIMEOUT_SECONDS)
        time.sleep(_GRACE_PERIOD_SECONDS)
        yield
    finally:
        # helm-controller needs the namespace for the job that removes the chart.
        in_namespace = f"--namespace={_NAMESPACE}"
        cluster.kubectl(in_namespace, "delete", "helmcharts,deployments", "--all", timeout=120)
        cluster.kubectl("delete", "namespace", _NAMESPACE, timeout=120)


def _check_faults_seen(unseen: set[BrokenWorkload]) -> list[str]:
    """Remove from `unseen` the faults that the pods show now, and return a message for the rest."""
    pods = list_objects("pods", f"--namespace={_NAMESPACE}")
    unseen -= {expected for expected in unseen if expected.is_visible(pods)}
    return [f"no pod shows {expected.description}" for expected in unseen]
