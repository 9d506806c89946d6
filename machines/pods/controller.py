"""The `controller` stage: the real system-upgrade-controller upgrades the lab under `watch`.

A node takes about a minute, so there is only one upgrade, and each node meets another problem.
"""

import json
import re
import signal
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from machines import cluster, health, topology
from machines.pods import stage
from machines.pods.cluster import WORKLOAD_NAMESPACE, list_objects
from machines.pods.controller_roll import (
    IN_NAMESPACE,
    RELEASE_LABEL,
    TARGET,
    Operator,
    edit_plan,
    keep_pod_pending,
    list_job_objects,
    list_released,
    require_nothing_starts,
    require_version,
    run_kubectl_advice,
    wait_for,
)
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
from machines.upgrade_playbook import Workstation
lazy from machines.steps import Step

_FIRST, _SECOND, _THIRD = topology.CONTROL_PLANES
_FIRST_AGENT, *_LAST_AGENTS = topology.WORKERS
_SERVER_PLAN: Final = "rke2-servers"
_AGENT_PLAN: Final = "rke2-agents"
_FAILURE_MESSAGE: Final = "this job fails on purpose"
_INTERRUPTED_STATUS: Final = 2
_METRIC_CODES: Final = ("H34.pod-start", "H34.client-errors", "H35.errors", "H35.client-errors")


def verify_controller(directory: Path, step: Step) -> None:
    """Run the steps of the stage in order, and stop at the first one that fails."""
    operator = None
    with step(f"the real controller: six nodes on {topology.POD_LAB_VERSION}"):
        stage.start_pod_lab(needs_old_version=True)
        require_version(topology.NODES, topology.POD_LAB_VERSION)
        # This run records the counters with which the last step compares.
        health.require_health_passes(directory / "health")
        operator = Operator(Workstation(directory, health.write_health_inventory()))
    if operator is not None:
        run_until_failure(step, STEPS, operator, "the real controller: ")


def _verify_leftover_job(operator: Operator) -> None:
    """Remove a label by hand while the job's pod is Pending, which leaves the Job behind."""
    workstation = operator.workstation
    operator.open_roll("leftover-before")
    with keep_pod_pending(_FIRST, _SERVER_PLAN):
        cluster.kubectl("label", "node", _FIRST.name, f"{RELEASE_LABEL}={operator.roll_id}")
        wait_for("the job has a pod", lambda: list_job_objects("pods", _FIRST), None)
        cluster.kubectl("label", "node", _FIRST.name, f"{RELEASE_LABEL}-")
        command = workstation.build_suite_command("upgrade", "next", _SECOND.name)
        with workstation.start("leftover-next", command) as process:
            require_texts(process.require_exit(1), ["a leftover job", _FIRST.name])
        output = workstation.run_suite("abandon", "upgrade", "abandon", "--reason=a test")
        require_texts(output, [f"deleted the job that had not started on {_FIRST.name}"])
    require_nothing_starts([_FIRST])


def _verify_invalid_plan(operator: Operator) -> None:
    """Open the roll, and give the servers' Plan two settings that exclude each other."""
    operator.open_roll("before", "--parallel=2")
    edit_plan(_SERVER_PLAN, drain={"deleteEmptydirData": True, "deleteLocalData": True})
    operator.require_watch_stops("invalid", ["STOP watch.plans", "cannot specify both"])
    operator.require_statuses()


def _verify_closed_window(operator: Operator) -> None:
    """Correct the servers' Plan, but give it a window on another day."""
    day = f"{datetime.now(UTC) + timedelta(days=3):%A}".lower()
    window = {"days": [day], "startTime": "03:00", "endTime": "04:00", "timeZone": "UTC"}
    edit_plan(_SERVER_PLAN, drain=None, window=window)
    operator.require_watch_stops("window", ["PAUSED the window of Plan"])
    operator.require_statuses("reserved")
    edit_plan(_SERVER_PLAN, window=None)
    require_nothing_starts([_FIRST])


def _verify_pending_pod(operator: Operator) -> None:
    """Let `watch` give up on a Pending pod, and then remove the cause."""
    with keep_pod_pending(_FIRST, _SERVER_PLAN), operator.short_waits():
        output = operator.require_watch_stops("pending", ["stays Pending", "anti-affinity"])
    require_texts(run_kubectl_advice(output), ["FailedScheduling"])
    require_nothing_starts([_FIRST])


def _verify_killed_watch(operator: Operator) -> None:
    """Kill `watch` as soon as the controller works on the first server."""

    def is_done() -> bool:
        jobs = list_job_objects("jobs", _FIRST)
        return any(job["status"].get("succeeded") for job in jobs)

    with operator.start_watch("killed") as watch:
        wait_for("the job has a pod", lambda: list_job_objects("pods", _FIRST), watch)
        watch.child.kill()
    wait_for("the controller has finished the first server", is_done, None)
    wait_for("the first server is back", lambda: _runs_target(_FIRST), None)
    require_nothing_starts(topology.NODES[1:])


def _runs_target(machine: topology.Machine) -> bool:
    """Return whether every program of the node is of the target version."""
    try:
        require_version([machine], TARGET)
    except UnexpectedResultError:
        return False
    return True


def _verify_failing_job(operator: Operator) -> None:
    """Make the second server's job fail, and follow the advice."""
    edit_plan(_SERVER_PLAN, upgrade={"command": ["sh", "-c", f"echo {_FAILURE_MESSAGE}; exit 3"]})
    texts = ["BackoffLimitExceeded", "exited with 3", f"log: {_FAILURE_MESSAGE}"]
    output = operator.require_watch_stops("failing", texts)
    operator.require_statuses("passed", "failed")
    edit_plan(_SERVER_PLAN, upgrade={"command": None})
    require_texts(run_kubectl_advice(output), [_FAILURE_MESSAGE, "deleted"])
    require_nothing_starts(topology.NODES[1:])


def _verify_interrupted_watch(operator: Operator) -> None:
    """Continue the roll, and press Ctrl-C while the pod for the third server is Pending."""
    with keep_pod_pending(_THIRD, _SERVER_PLAN), operator.start_watch("interrupted") as watch:
        wait_for("the third server has a pod", lambda: list_job_objects("pods", _THIRD), watch)
        watch.child.send_signal(signal.SIGINT)
        require_texts(watch.require_exit(_INTERRUPTED_STATUS), [f"{_THIRD.name} is withdrawn"])
    operator.require_statuses("passed", "passed", "reserved")
    require_version([_SECOND], TARGET)
    require_nothing_starts([_THIRD])


def _set_min_available(count: int) -> None:
    """Change the budget of the lab's workload, which has one pod on each of the three agents."""
    patch = json.dumps({"spec": {"minAvailable": count}})
    options = (f"--namespace={WORKLOAD_NAMESPACE}", "--type=merge", f"--patch={patch}")
    cluster.kubectl("patch", "poddisruptionbudget", "web", *options)


def _verify_drain_of_plan(operator: Operator) -> None:
    """Let the agents' Plan drain in a roll without --drain, while a budget allows no eviction."""
    _set_min_available(len(topology.WORKERS))
    edit_plan(_AGENT_PLAN, drain={"force": True}, jobActiveDeadlineSecs=20)
    with operator.short_waits():
        operator.require_watch_stops("budget", ["STOP next.budgets", "allows zero disruptions"])
    operator.require_statuses("passed", "passed", "passed")
    require_nothing_starts(topology.WORKERS)


def _verify_deadline(operator: Operator) -> None:
    """Accept the budget, so that the drain hangs until the job's deadline deletes its pod."""
    texts = ["DeadlineExceeded", "`drain` had not finished", "disruption budget"]
    output = operator.require_watch_stops("deadline", texts, "--accept=next.budgets: a test")
    if list_job_objects("pods", _FIRST_AGENT):
        raise UnexpectedResultError("the deadline has not deleted the job's pod")
    _set_min_available(1)
    edit_plan(_AGENT_PLAN, drain=None, jobActiveDeadlineSecs=None, concurrency=2)
    require_texts(run_kubectl_advice(output), ["DeadlineExceeded", "deleted"])
    require_nothing_starts(topology.WORKERS)


def _verify_batch(operator: Operator) -> None:
    """Finish the roll, in which the first agent goes alone and the last two go together."""
    last = [machine.name for machine in _LAST_AGENTS]
    seen: set[tuple[str, ...]] = set()

    def has_passed() -> bool:
        seen.add(tuple(released := list_released()))
        return tuple(last) in seen and not released

    with operator.start_watch("batch") as watch:
        wait_for("the last two agents have passed", has_passed, watch)
        health.take_snapshots()
        watch.require_exit(0)
    if any(_FIRST_AGENT.name in names and len(names) > 1 for names in seen):
        raise UnexpectedResultError(f"the first agent did not go alone: {sorted(seen)}")
    statuses = [list_job_objects("jobs", machine)[0]["status"] for machine in _LAST_AGENTS]
    if max(job["startTime"] for job in statuses) >= min(job["completionTime"] for job in statuses):
        raise UnexpectedResultError(f"the jobs of {last} did not overlap: {statuses}")


def _verify_upgraded(operator: Operator) -> None:
    """Ask the running programs for their versions, and look for anything that is left behind."""
    require_version(topology.NODES, TARGET)
    nodes = list_objects("nodes")
    cordoned = [node["metadata"]["name"] for node in nodes if node["spec"].get("unschedulable")]
    applying = [plan["status"].get("applying") for plan in list_objects("plans", IN_NAMESPACE)]
    outcome = operator.workstation.read_status()["outcome"]
    if cordoned or any(applying) or list_released() or outcome != "completed":
        raise UnexpectedResultError(f"{outcome=}, {cordoned=}, {applying=}, {list_released()=}")


def _verify_metrics(operator: Operator) -> None:
    """Require that health reads the restarted kubelets and API servers without a false alarm."""
    for path in ("/metrics", f"/api/v1/nodes/{_FIRST_AGENT.name}/proxy/metrics"):
        if not re.search(
            r"(?m)^process_start_time_seconds \d", cluster.kubectl("get", "--raw", path)
        ):
            raise UnexpectedResultError(f"{path} has no start time")
    result = health.run_health_command(operator.workstation.directory / "health", "--format=json")
    findings = json.loads(result.stdout)["findings"]
    alarms = [finding for finding in findings if finding["id"].startswith(_METRIC_CODES)]
    if result.returncode or alarms:
        raise UnexpectedResultError(f"exit {result.returncode}: {alarms or findings}")


STEPS: Final = {
    "a leftover job blocks `next`, and `abandon` deletes it": _verify_leftover_job,
    "an invalid Plan fails at once": _verify_invalid_plan,
    "a closed window pauses the roll": _verify_closed_window,
    "a withdrawn node does not start once its Pending pod could": _verify_pending_pod,
    "a killed `watch` leaves one server upgraded, and no other starts": _verify_killed_watch,
    "a failing job stops the roll before the next node": _verify_failing_job,
    "the advice continues the roll, and Ctrl-C withdraws a Pending pod": _verify_interrupted_watch,
    "a Plan that drains makes `next` check the budgets": _verify_drain_of_plan,
    "the cause of a job's failure outlives the pod that its deadline deletes": _verify_deadline,
    "the first agent goes alone, and the last two go together": _verify_batch,
    f"every program of every node is of {TARGET}": _verify_upgraded,
    "the metrics of the restarted programs raise no false alarm": _verify_metrics,
}
