"""A Secret of this suite's own, by which it is seen how etcd keeps Secrets (gate 0.8).

It is made with kubectl on a control plane, for the gate is asked before there is a kubeconfig on
the bastion. Its random value goes through standard input, and is kept nowhere.
"""

from __future__ import annotations

import json
import secrets
import shlex
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.secrets.at_rest import SecretRef, SecretsAtRest, StoredSecret
from rke2_acceptance.inventory.ownership import (
    RUN_LABEL_KEY,
    build_ownership_labels,
    format_run_scoped_name,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.requests import Client, HostCommand
from rke2_acceptance.queries.results import require_executed, require_success

if TYPE_CHECKING:
    from rke2_acceptance.drills.read_only_context import StepLogger
    from rke2_acceptance.inventory.cluster import Cluster

PROBE_SECRET_NAMESPACE: Final = "default"
"""F6 is forbidden while there is a namespace that is not built in, so none is made for it."""
CREATE_SECRET_STEP_PREFIX: Final = f"make Secret {PROBE_SECRET_NAMESPACE}/"
REMOVE_SECRET_STEP_PREFIX: Final = f"remove Secret {PROBE_SECRET_NAMESPACE}/"


@dataclass
class ProbeSecret:
    """The Secret of one run."""

    cluster: Cluster
    client: Client
    run: str
    log: StepLogger
    _may_exist: bool = False

    @property
    def secret(self) -> SecretRef:
        """Its place."""
        return SecretRef(
            PROBE_SECRET_NAMESPACE, format_run_scoped_name("rke2-acceptance-at-rest", self.run)
        )

    def create_and_read(self) -> StoredSecret:
        """Make it, and see how etcd keeps it."""
        about = {"name": self.secret.name, "labels": build_ownership_labels(self.run)}
        content = {"value": secrets.token_hex(32)}
        item = {"apiVersion": "v1", "kind": "Secret", "metadata": about, "stringData": content}
        order = self._build_kubectl_command("create -f -", json.dumps(item).encode())
        log = partial(self.log, f"{CREATE_SECRET_STEP_PREFIX}{self.secret.name}", host=order.host)
        if not log(state="sending", command=order.command):
            seen = "the test's Secret is not made, the apply log is broken"
            raise InconclusiveError(Finding(seen, hint="is its disk full? df -h"))
        # What is not answered may have been made.
        self._may_exist = True
        output = require_executed(self.client.refresh([order])[order])
        log(state="failed" if output.rc else "done")
        require_success(output)
        return SecretsAtRest(self.cluster, self.client).stored_secret.refresh(self.secret)

    def remove(self) -> None:
        """Remove it, if it may be there. To be called with signals held."""
        if self._may_exist:
            self._may_exist = False
            self.remove_for_run(self.secret.name, self.run)

    def remove_for_run(self, name: str, run: str) -> None:
        """Remove what carries that run's label; `InconclusiveError` unless it is seen to be gone."""
        order = self._build_kubectl_command(
            f"delete secret -l {shlex.quote(f'{RUN_LABEL_KEY}={run}')} --ignore-not-found"
        )
        log = partial(self.log, f"{REMOVE_SECRET_STEP_PREFIX}{name}", host=order.host, of=run)
        log(state="sending", command=order.command)
        if why := self._delete_and_get_error(order, name):
            log(state="failed", why=why)
            look = (
                f"remove it by hand: kubectl -n {PROBE_SECRET_NAMESPACE} delete secret "
                f"{shlex.quote(name)}"
            )
            raise InconclusiveError(
                Finding(
                    f"Secret {PROBE_SECRET_NAMESPACE}/{name} may be left", details=[why], hint=look
                )
            )
        log(state="done")

    def _delete_and_get_error(self, request: HostCommand, name: str) -> str:
        try:
            require_success(self.client.refresh([request])[request])
            there = SecretsAtRest(self.cluster, self.client).version.refresh(
                SecretRef(PROBE_SECRET_NAMESPACE, name)
            )
        except InconclusiveError as undecided:
            return str(undecided)
        return "it is still there" if there else ""

    def _build_kubectl_command(self, arguments: str, stdin: bytes | None = None) -> HostCommand:
        limit = self.cluster.limits.kubectl
        node = self.cluster.first_control_plane.name
        return HostCommand(
            node, f"{KUBECTL} -n {PROBE_SECRET_NAMESPACE} {arguments}", limit, stdin=stdin
        )
