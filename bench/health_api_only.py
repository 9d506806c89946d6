"""A health run with only a kubeconfig beside kubectl: `python -m bench.health_api_only`.

kubectl lists the kinds of the read-only role on the same lab, with many pods. A second run reads a
`/metrics` page of 100 MB.
"""

import argparse
import sys
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.figures import format_markdown_table, report_goals
from bench.health_pods import add_pods, measure_command, serve_lab
from machines import conda, topology
from rke2_acceptance.lab.api.objects import RESOURCE_TYPES
from rke2_acceptance.lab.faults.api import api_fixed_response
from rke2_acceptance.operations.health.permissions import list_needed_permissions
lazy from rke2_acceptance.lab.model.world import World

_METRICS_BYTES = 100_000_000
_MAX_MEGABYTES_WITH_LARGE_METRICS = 150


def main() -> int:
    """Print what both programs used, and return 1 unless the suite used less."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=50_000)
    options = parser.parse_args()
    programs = conda.install_conda_packages(
        conda.list_kubernetes_packages(topology.POD_LAB_VERSION)
    )
    with (
        TemporaryDirectory(prefix="rke2-bench-") as name,
        serve_lab(Path(name), partial(add_pods, options.pods)) as inventory,
    ):
        directory = Path(name)
        kubeconfig = f"--kubeconfig={inventory.with_name('kubeconfig')}"
        # The inventory only raises the timeouts, because the lab is slow to list so many pods.
        target = [kubeconfig, f"--inventory={inventory}", f"--reports={directory / 'reports'}"]
        health = [sys.executable, "-m", "pytest", "-m", "health", *target]
        suite = measure_command(health, Path(__file__).parents[1], directory / "health.txt")
        listing = ["get", ",".join(_list_kinds()), "--all-namespaces", "--output=json"]
        command = [str(programs / "kubectl"), kubeconfig, f"--cache-dir={directory}", *listing]
        kubectl = measure_command(command, directory, directory / "kubectl.json")
    rows = [
        (program, f"{usage.megabytes:.0f} MB", f"{usage.cpu_seconds:.1f} s")
        for program, usage in (("kubectl get -A -o json", kubectl), ("health, API only", suite))
    ]
    print(format_markdown_table([f"{options.pods:,} pods", "Peak memory", "CPU time"], rows))
    ratios = {
        "memory": suite.megabytes / kubectl.megabytes,
        "CPU time": suite.cpu_seconds / kubectl.cpu_seconds,
    }
    for subject, ratio in ratios.items():
        print(f"The ratio of the {subject} is {ratio:.2f}.")
    missed_goals = [
        f"health needs less {subject} than kubectl" for subject in ratios if ratios[subject] >= 1
    ]
    megabytes = _measure_memory_with_large_metrics()
    print(f"With 100 MB of /metrics, health needs {megabytes:.0f} MB.")
    if megabytes >= _MAX_MEGABYTES_WITH_LARGE_METRICS:
        missed_goals.append(f"health needs under {_MAX_MEGABYTES_WITH_LARGE_METRICS} MB for that")
    return report_goals(missed_goals)


def _measure_memory_with_large_metrics() -> float:
    """Return the peak memory in megabytes of a health run that reads a large `/metrics` page."""
    with (
        TemporaryDirectory(prefix="rke2-bench-") as name,
        serve_lab(Path(name), _enlarge_metrics) as inventory,
    ):
        kubeconfig = f"--kubeconfig={inventory.with_name('kubeconfig')}"
        target = [kubeconfig, f"--inventory={inventory}", f"--reports={name}/reports"]
        health = [sys.executable, "-m", "pytest", "-m", "health", *target]
        usage = measure_command(health, Path(__file__).parents[1], Path(name, "health.txt"))
    return usage.megabytes


def _enlarge_metrics(world: World) -> None:
    """Let the API server report mostly histograms, as one with many custom resources does."""
    # H21 reads the page only if the cluster has a required webhook.
    webhook = {"name": "policy.example.com", "clientConfig": {"url": "https://policy.example.com"}}
    world.objects.put(
        {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "policy"},
            "webhooks": [webhook],
        }
    )
    bucket = 'apiserver_request_duration_seconds_bucket{verb="LIST",le="0.5"} 1\n'
    page = bucket * (_METRICS_BYTES // len(bucket)) + 'apiserver_request_total{code="200"} 1\n'
    api_fixed_response(world, request="^GET /metrics", status=200, body=page)


def _list_kinds() -> list[str]:
    """Return the resources that the role may list, as far as the lab has them."""
    allowed = {(rule.group, rule.resource) for rule in list_needed_permissions() if not rule.name}
    return [
        resource.qualify_name()
        for resource in RESOURCE_TYPES
        if (resource.group, resource.plural) in allowed and not resource.is_optional
    ]


if __name__ == "__main__":
    raise SystemExit(main())
