"""The `restore-takeover` stage: a restore on difficult hosts, which a colleague takes over.

sudo asks for a password, and sshd forbids forwarding. The restored server has its database on a
busy mount, beside the old killall. On another server, the unit is already dead and a tenant runs
etcd. A webhook refuses the write that a rebuilt agent needs.
"""

import secrets
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import cluster, planted_secrets, topology, workers
from machines.container import Container
from machines.pods.cluster import WORKLOAD_NAMESPACE
from machines.pods.hardened import harden_nodes
from machines.pods.restore import database_mount, workload
from machines.pods.restore.operator import AUTHORIZE_OPTION, RESET_TITLE, create_operator
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

_SERVER: Final = Container(topology.CONTROL_PLANES[0])
_TENANT_SERVER: Final = Container(topology.CONTROL_PLANES[2])
_REBUILT_AGENT: Final = Container(topology.WORKERS[0])
_WEBHOOK: Final = "secret-policy"
_BEFORE: Final = (
    *("before", "--snapshot=snapshot", "--token-file=token"),
    *(f"--server={_SERVER.machine.name}", AUTHORIZE_OPTION),
)


@dataclass(frozen=True, slots=True)
class _Team:
    """Three operators who share no log, in the order in which they work."""

    first: Operator
    second: Operator
    last: Operator


def verify_takeover(directory: Path, step: Step) -> None:
    """Restore a snapshot with one takeover after the reset, and one after the last action."""
    password = secrets.token_hex(8)
    with step("takeover: a tenant's etcd and the web pods keep running"), ExitStack() as stack:
        snapshot = _prepare_cluster()
        stack.callback(database_mount.install_new_killall, _SERVER)
        tenant = _list_tenant_containers()
        operators = [
            stack.enter_context(create_operator(directory / name, _SERVER.machine))
            for name in ("first", "second", "last")
        ]
        for operator in operators:
            _equip(operator, snapshot, password)
        with harden_nodes(password), workload.require_undisturbed_pods():
            run_until_failure(step, _STEPS, _Team(*operators), "takeover: ")
        if not tenant or _list_tenant_containers() != tenant:
            raise UnexpectedResultError("the tenant's etcd was stopped or restarted")
        cluster.kubectl("delete", "validatingwebhookconfiguration", _WEBHOOK)
        cluster.kubectl(workload.NAMESPACE_OPTION, "delete", "pods", "--selector=component=etcd")
    with step("takeover: the sudo password is in no report or output"):
        if leaks := planted_secrets.check_no_secrets_leaked(directory, {"the password": password}):
            raise UnexpectedResultError("\n".join(leaks))


def _prepare_cluster() -> str:
    """Set up the obstacles, and return the name of a snapshot that contains them."""
    # A real RKE2 has stored this Secret, and has made it immutable.
    secret = f"secret/{_REBUILT_AGENT.machine.name}.node-password.rke2"
    cluster.kubectl("--namespace=kube-system", "delete", secret, "--ignore-not-found")
    workers.apply_manifest("restore-obstacles")
    wait = ("wait", "pods", "--all", "--for=condition=Ready", "--timeout=120s")
    cluster.kubectl(workload.NAMESPACE_OPTION, *wait, timeout=workload.RECOVERY_TIMEOUT_SECONDS)
    _REBUILT_AGENT.write_file("/etc/rancher/node/password", f"{secrets.token_hex(16)}\n", 0o600)
    database_mount.endanger_database(_SERVER)
    snapshot = workload.take_snapshot(_SERVER.machine)
    workload.lose_data()
    return snapshot


def _equip(operator: Operator, snapshot: str, password: str) -> None:
    """Give the operator the backup and the sudo password."""
    operator.snapshot = snapshot
    workload.copy_backup(operator, _SERVER.machine)
    operator.write_file("password", f"{password}\n".encode())
    hosts = ",".join(node.name for node in topology.NODES)
    operator.options += f" --sudo-password-file=password --sudo-password-hosts={hosts}"


def _list_tenant_containers() -> list[str]:
    """Return the ID of the tenant's etcd container if it is running."""
    return workload.list_containers(_TENANT_SERVER.machine, WORKLOAD_NAMESPACE, "etcd")


def _reset(team: _Team) -> None:
    """Run the actions up to the reset. One unit is dead, but its static pods still run."""
    team.first.run_restore(*_BEFORE)
    _TENANT_SERVER.check_output("systemctl", "stop", cluster.SERVER_UNIT)
    team.first.follow(until=RESET_TITLE)
    if workload.list_containers(_TENANT_SERVER.machine, "kube-system", "etcd"):
        raise UnexpectedResultError("the etcd of the dead unit is still running")
    database_mount.require_mount_intact(_SERVER)
    team.first.run_action()


def _take_over(team: _Team) -> None:
    """Take over while the API is down, without accepting anything."""
    team.second.run_restore(*_BEFORE, status=4)
    team.second.confirm_draft()


def _pass_webhook(team: _Team) -> None:
    """Require that the webhook holds back only the rebuilt agent, and that the suite names it."""
    operator = team.second
    operator.follow(until="Delete the old passwords")
    require_texts(" ".join(operator.actions), [_TENANT_SERVER.machine.name, "the other agents"])
    require_texts(operator.run_action(status=1), [_WEBHOOK])
    # The restart of the platform's containers does not need the refused write.
    operator.run_restore("next")
    operator.run_action()
    require_texts(operator.run_restore("next"), [_WEBHOOK, "`failurePolicy` to Ignore"])
    patch = '[{"op": "replace", "path": "/webhooks/0/failurePolicy", "value": "Ignore"}]'
    cluster.kubectl("patch", "validatingwebhookconfiguration", _WEBHOOK, "--type=json", "-p", patch)
    operator.run_action()
    operator.follow()


def _take_over_late(team: _Team) -> None:
    """Take over once the guards are gone, and require that nothing is done again."""
    team.last.run_restore(*_BEFORE)
    require_texts(team.last.run_restore("next"), ["No action is left"])
    workload.require_restored(team.last)
    database_mount.require_mount_intact(_SERVER)
    require_texts(team.last.run_restore(*_BEFORE, status=1), ["--replace"])


_STEPS: Final = {
    "the stop ends the pods of a dead unit, and spares a mounted database": _reset,
    "a second operator takes over after the reset": _take_over,
    "a webhook that fails closed holds back only the node that needs it": _pass_webhook,
    "a late takeover leads to `after`, and not to a second reset": _take_over_late,
}
