"""The `pod-kubeconfig` stage: health with only a kubeconfig, under a real API server's RBAC."""

import base64
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from machines import cluster, conda, dirs, health, lab, topology
from machines.commands import format_tail, run_command
from machines.container import Container
from machines.pods import causes, faults
from machines.pods.cards import parse_first_card
from machines.pods.expected_cards import WORKLOAD_CARDS
from machines.pods.workload_faults import WORKLOAD_FAULTS
from machines.suite import UnexpectedResultError
lazy from machines.steps import Step

_ROLE: Final = dirs.PROJECT_ROOT / "docs/examples/reader-role.yaml"
_READER: Final = "rke2-acceptance-reader"
_VIEWER: Final = "viewer"
_SERVER: Final = Container(faults.SERVER)
_TIMEOUT_SECONDS: Final = 300.0
# The API server's container mounts this directory.
_AUDIT_POLICY_PATH: Final = "/var/lib/rancher/rke2/server/cred/audit-policy.json"
_AUDIT_SETTING: Final = (
    f"kube-apiserver-arg: [audit-log-path=-, audit-policy-file={_AUDIT_POLICY_PATH}]\n"
)
_AUDIT_POLICY: Final = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "rules": [{"level": "Metadata", "users": [f"system:serviceaccount:kube-system:{_READER}"]}],
}


def verify_roles(directory: Path, step: Step) -> None:
    """Run health on the healthy cluster with the example role, and with the role `view`."""
    with step("real pods: health passes with only the read-only role"):
        result = run_health_as_reader(directory, "--json")
        document = json.loads(result.stdout or "{}")
        statuses = {check["status"] for check in document.get("checks", ())}
        if result.returncode or not statuses or not statuses <= {"PASS", "WARN"}:
            raise UnexpectedResultError(format_tail(result.stdout + result.stderr, 80))
    with step("real pods: with the role `view`, one card lists the missing rules"):
        result = _run_health(directory, _write_viewer_kubeconfig(), "-v")
        _require_missing_rules(result.stdout)


def verify_kubeconfig(directory: Path, step: Step) -> None:
    """Verify the roles and the faults of workloads, while the API server audits the reader."""
    with _audit_reader(step):
        verify_roles(directory, step)
        kubeconfig = _write_reader_kubeconfig()
        for fault in WORKLOAD_FAULTS:
            with step(f"real pods: with only the role, the first card explains {fault.name}"):
                fault.activate()
                _require_cause(dirs.make_private_dir(directory / fault.name), kubeconfig)
            with step(f"real pods: the lab recovers from {fault.name}"):
                fault.deactivate()
                lab.wait_until_healthy(_TIMEOUT_SECONDS)
        with step("real pods: the audit log shows only reads"):
            _require_only_reads()


def run_health_as_reader(directory: Path, *options: str) -> subprocess.CompletedProcess[str]:
    """Run health with a kubeconfig that has only the example role."""
    return _run_health(directory, _write_reader_kubeconfig(), *options)


def _require_cause(directory: Path, kubeconfig: Path) -> None:
    """Require the card that health gives over SSH for the fault that the directory is named for."""
    inventory = health.write_health_inventory({"transition": causes.GRACE_PERIOD_SECONDS})
    time.sleep(causes.GRACE_PERIOD_SECONDS)
    console = _run_health(directory, kubeconfig, f"--inventory={inventory}").stdout
    (directory / "console.txt").write_text(console)
    causes.require_first_card(console, WORKLOAD_CARDS[directory.name], directory, _run_advice)


def _require_missing_rules(console: str) -> None:
    """Require one card, which names what `view` lacks, and no kind that the cluster lacks."""
    text = parse_first_card(console).explanation
    expected = ("list nodes", "leases.coordination.k8s.io", "get /metrics")
    card_count = len(re.findall(r"(?m)^(?:FAIL|UNKNOWN)  ", console))
    is_complete = all(rule in text for rule in expected)
    if card_count != 1 or not is_complete or "longhorn" in text or " pods" in text:
        raise UnexpectedResultError(format_tail(console, 60))


def _require_only_reads() -> None:
    """Require that the suite's audited requests are all reads, and that none got a Secret."""
    log = _SERVER.check_output("sh", "-c", "cat /var/log/pods/kube-system_kube-apiserver-*/*/*.log")
    events = [json.loads(text) for text in re.findall(r'(?m)(\{"kind":"Event".*)$', log)]
    own = [event for event in events if event["userAgent"] == "rke2-acceptance"]
    unexpected = [
        f"{event['verb']} {event['requestURI']}"
        for event in own
        if event["verb"] not in {"get", "list"}
        or ("/secrets" in event["requestURI"] and event["responseStatus"]["code"] != 403)
    ]
    if unexpected or not own:
        raise UnexpectedResultError(f"{len(own)} audited requests, among them {unexpected}")


@contextmanager
def _audit_reader(step: Step) -> Iterator[None]:
    """Make one API server log the reader's requests during the block."""
    with step("real pods: one API server keeps an audit log"):
        _SERVER.write_file(_AUDIT_POLICY_PATH, json.dumps(_AUDIT_POLICY))
        faults.add_setting(_SERVER, cluster.SERVER_UNIT, _AUDIT_SETTING)
        _SERVER.wait_until(
            "API server with an audit log",
            lambda: _SERVER.run(["pgrep", "-f", "audit-log-path=-"]).returncode == 0,
            timeout=_TIMEOUT_SECONDS,
        )
        lab.wait_until_healthy(_TIMEOUT_SECONDS)
    try:
        yield
    finally:
        with step("real pods: the audit log is turned off again"):
            faults.remove_setting(_SERVER, cluster.SERVER_UNIT, _AUDIT_SETTING)
            lab.wait_until_healthy(_TIMEOUT_SECONDS)


def _write_reader_kubeconfig() -> Path:
    """Apply the example role unchanged, and return the kubeconfig of its ServiceAccount."""
    cluster.kubectl("apply", "--filename=-", stdin=_ROLE.read_text())
    return _write_kubeconfig(_READER)


def _write_viewer_kubeconfig() -> Path:
    """Return the kubeconfig of a ServiceAccount that has Kubernetes' role `view`."""
    render = partial(cluster.kubectl, "create", "--dry-run=client", "--output=json")
    account = f"--serviceaccount=kube-system:{_VIEWER}"
    for manifest in (
        render("serviceaccount", _VIEWER, "--namespace=kube-system"),
        render("clusterrolebinding", _VIEWER, "--clusterrole=view", account),
    ):
        cluster.kubectl("apply", "--filename=-", stdin=manifest)
    return _write_kubeconfig(_VIEWER)


def _write_kubeconfig(account: str) -> Path:
    """Write a kubeconfig with the account's token, for the server that may keep an audit log."""
    authority = _SERVER.read_file("/var/lib/rancher/rke2/server/tls/server-ca.crt")
    server = {
        "server": f"https://{faults.SERVER.address}:6443",
        "certificate-authority-data": base64.b64encode(authority.encode()).decode(),
    }
    token = cluster.kubectl("create", "token", account, "--namespace=kube-system").strip()
    document = {
        "clusters": [{"name": "machines", "cluster": server}],
        "users": [{"name": account, "user": {"token": token}}],
        "contexts": [{"name": account, "context": {"cluster": "machines", "user": account}}],
        "current-context": account,
    }
    path = dirs.get_state_dir() / f"{account}.kubeconfig"
    dirs.write_private_file(path, json.dumps(document))
    return path


def _run_in_cluster_network(*argv: str) -> subprocess.CompletedProcess[str]:
    """Run one of this host's programs in the bastion's network, which reaches the API."""
    namespace = f"--net=/proc/{Container(topology.BASTION).init_pid}/ns/net"
    command = ["nsenter", namespace, "--", *argv]
    return run_command(command, cwd=dirs.PROJECT_ROOT, timeout=_TIMEOUT_SECONDS, check=False)


def _run_health(
    directory: Path, kubeconfig: Path, *options: str
) -> subprocess.CompletedProcess[str]:
    """Run health with the kubeconfig."""
    program = str(Path(sys.executable).with_name("rke2-acceptance"))
    target = (f"--kubeconfig={kubeconfig}", f"--reports={directory / 'reports'}")
    return _run_in_cluster_network(program, "health", *target, *options)


def _run_advice(host: str, command: str) -> str:
    """Run a card's command where the kubeconfig is, and return its output and its errors."""
    if host != topology.BASTION.name:
        raise UnexpectedResultError(f"the card needs SSH to {host}: {command}")
    programs = conda.install_conda_packages(
        conda.list_kubernetes_packages(topology.POD_LAB_VERSION)
    )
    path = f"PATH={programs}:{os.environ['PATH']}"
    home = f"HOME={dirs.get_state_dir()}"
    result = _run_in_cluster_network("env", path, home, "sh", "-c", command)
    return result.stdout + result.stderr
