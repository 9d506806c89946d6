"""The `pod-charts` stage: real Helm fails to upgrade a chart, although its Job completes."""

import json
import re
import shutil
from http import HTTPStatus
from pathlib import Path
from typing import Final

from machines import cluster, dirs, health, topology, workers
from machines.commands import format_tail
from machines.container import Container
from machines.pods import causes, kubeconfig, workload_faults
from machines.pods.cards import ExpectedCard, parse_first_card
from machines.pods.cluster import list_objects
from machines.pods.expected_cards import HELM_LOG_ATTEMPTS
from machines.pods.workload_faults import CHART
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
from machines.upgrade_playbook import Workstation
lazy from machines.steps import Step

_AGENT: Final = topology.WORKERS[-1]
_IN_SYSTEM_NAMESPACE: Final = "--namespace=kube-system"
_HOOK: Final = "rke2-coredns-hook"
_TIMEOUT_SECONDS: Final = 300.0
_IMMUTABLE_FIELD: Final = r"spec\.selector: .*field is immutable"
_CARD: Final = ExpectedCard(
    "health", (CHART,), _IMMUTABLE_FIELD, _IMMUTABLE_FIELD, attempts=HELM_LOG_ATTEMPTS
)


def verify_chart_upgrades(directory: Path, step: Step) -> None:
    """Run the steps of the stage in order, and stop at the first one that fails."""
    inventory = health.write_health_inventory()
    try:
        run_until_failure(step, _STEPS, Workstation(directory, inventory), "charts: ")
    finally:
        workload_faults.remove_chart_values()


def _verify_pending_upgrade_passes(workstation: Workstation) -> None:
    """Hold an upgrade in its hook, and require that H19 passes and has checked every release."""
    workload_faults.set_chart_values({"holdUpgrade": True})
    workload_faults.wait_for_release("pending-upgrade")
    output = workstation.run_suite("pending", "health", "H19", "-v")
    if "not checked" in output:
        raise UnexpectedResultError(f"a release was not checked\n{format_tail(output, 40)}")
    resume = json.dumps({"spec": {"suspend": False}})
    cluster.kubectl(_IN_SYSTEM_NAMESPACE, "patch", "job", _HOOK, f"--patch={resume}")
    workload_faults.wait_for_release("deployed")


def _restart_agent(workstation: Workstation) -> None:
    """Take one agent through `maintenance restart`, up to the last step."""
    server = Container(topology.CONTROL_PLANES[0])
    server.check_output("rke2", "etcd-snapshot", "save", "--name=pre-charts")
    snapshots = (server.root / cluster.DATA_DIR.lstrip("/")).glob("*/db/snapshots/pre-charts-*")
    shutil.copy(max(snapshots), dirs.make_private_dir(workstation.snapshot_directory))
    copy = f"--snapshot-copy={workstation.snapshot_directory}"
    workstation.run_suite("before", "maintenance", "before", "restart", _AGENT.name, copy)
    workstation.run_suite("next", "maintenance", "next", _AGENT.name)
    Container(_AGENT).check_output("systemctl", "restart", "--no-block", "rke2-agent")
    workstation.run_suite("node", "maintenance", "node", _AGENT.name)
    server.check_output("rke2", "etcd-snapshot", "save", "--name=post-charts")


def _verify_job_hides_failure(_: Workstation) -> None:
    """Change an immutable field, and require that Jobs complete while every revision fails."""
    earlier_jobs = _list_completed_installers()
    workload_faults.set_chart_values({"selector": "changed"})

    def check() -> list[str]:
        # The first Job completes because the revision has moved, and the second after a retry.
        count = len(_list_completed_installers() - earlier_jobs)
        return [] if count >= 2 else [f"only {count} Jobs have completed"]

    workers.wait_until_passing(check, _TIMEOUT_SECONDS)
    workload_faults.wait_for_release("failed")


def _list_completed_installers() -> set[str]:
    """Return the UIDs of the chart's Jobs that have completed, including the replaced ones."""
    selector = f"--field-selector=reason=Completed,involvedObject.name=helm-install-{CHART}"
    events = list_objects("events", _IN_SYSTEM_NAMESPACE, selector)
    return {event["involvedObject"]["uid"] for event in events}


def _verify_health_names_field(workstation: Workstation) -> None:
    """Require that the first card of a whole health run names the field."""
    output = _run_failing(workstation, "health", "health")
    require_texts(output, ["H19.release"])
    causes.require_first_card(output, _CARD, workstation.directory)


def _verify_reader_names_field(workstation: Workstation) -> None:
    """Require the same card with the read-only role, which may read logs but no Secrets."""
    result = kubeconfig.run_health_as_reader(workstation.directory, "H19")
    (workstation.directory / "reader.txt").write_text(result.stdout)
    require_texts(" ".join(result.stdout.split()), ["may not list secrets in kube-system"])
    _require_card(result.stdout)


def _verify_after_names_field(workstation: Workstation) -> None:
    """Require that the roll cannot be closed, and that its first card names the field."""
    health.write_health_inventory({"roll_recovery": 5})
    try:
        output = _run_failing(workstation, "after", "maintenance", "after")
    finally:
        health.write_health_inventory()
    require_texts(output, ["STOP after.charts"])
    _require_card(output)


def _verify_repair_closes_roll(workstation: Workstation) -> None:
    """Remove the values, and require that the Job recovers by itself and the roll closes."""
    workload_faults.remove_chart_values()
    workstation.run_suite("repaired", "maintenance", "after")


def _verify_only_metadata_was_read(workstation: Workstation) -> None:
    """Require that each response about Helm's records in the evidence is a list of metadata.

    Health logs at most the size of a successful response, but the roll's gates log its body.
    """
    responses = [
        entry
        for log in workstation.directory.glob("**/apply-log.jsonl")
        for line in log.read_text().splitlines()
        for entry in json.loads(line).get("evidence", ())
        if "owner%3Dhelm" in entry.get("request", "") or "sh.helm" in entry.get("request", "")
        if entry["status"] == HTTPStatus.OK and entry["body"]
        if not re.fullmatch(r"\[not kept: [\d,]+ bytes\]", entry["body"])
    ]
    unexpected = [
        entry["request"]
        for entry in responses
        if "PartialObjectMetadataList" not in entry["body"] or '"data"' in entry["body"]
    ]
    if unexpected or not responses:
        raise UnexpectedResultError(f"{len(responses)} responses, with contents: {unexpected}")


def _run_failing(workstation: Workstation, name: str, *arguments: str) -> str:
    """Run the suite and return its output, or raise unless it exits 1."""
    with workstation.start(name, workstation.build_suite_command(*arguments)) as process:
        return process.require_exit(1, _TIMEOUT_SECONDS)


def _require_card(output: str) -> None:
    """Raise unless the first card names the chart and the field."""
    if problems := _CARD.check_card(parse_first_card(output)):
        raise UnexpectedResultError("\n".join([*problems, format_tail(output, 60)]))


_STEPS: Final = {
    "an upgrade that is under way passes": _verify_pending_upgrade_passes,
    "a roll restarts an agent": _restart_agent,
    "Helm's Job completes although an immutable field fails it": _verify_job_hides_failure,
    "health fails, and the first card names the field": _verify_health_names_field,
    "so it does with only the read-only role": _verify_reader_names_field,
    "the roll's last step fails, and the first card names the field": _verify_after_names_field,
    "the roll closes once the values are corrected": _verify_repair_closes_roll,
    "no release's contents were downloaded": _verify_only_metadata_was_read,
}
