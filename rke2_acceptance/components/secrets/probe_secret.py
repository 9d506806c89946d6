"""A temporary Secret that shows how etcd stores Secrets (gate 0.8).

It is created with kubectl on a control-plane node, because the gate runs before the bastion has a
kubeconfig. Its random value is passed on standard input and is never saved by the suite.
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
from rke2_acceptance.queries.findings import Diagnose, Finding, Fix
from rke2_acceptance.queries.requests import Client, HostCommand
from rke2_acceptance.queries.results import require_executed, require_success

if TYPE_CHECKING:
    from rke2_acceptance.drills.read_only_context import StepLogger
    from rke2_acceptance.inventory.cluster import Cluster

PROBE_SECRET_NAMESPACE: Final = "default"
"""An existing namespace is used, because F6 refuses to run if there is a custom one."""
CREATE_SECRET_STEP_PREFIX: Final = f"make Secret {PROBE_SECRET_NAMESPACE}/"
REMOVE_SECRET_STEP_PREFIX: Final = f"remove Secret {PROBE_SECRET_NAMESPACE}/"


@dataclass
class ProbeSecret:
    """The temporary Secret of one run."""

    cluster: Cluster
    client: Client
    run: str
    log: StepLogger
    _may_exist: bool = False

    @property
    def secret(self) -> SecretRef:
        """Return the Secret's namespace and name."""
        return SecretRef(
            PROBE_SECRET_NAMESPACE, format_run_scoped_name("rke2-acceptance-at-rest", self.run)
        )

    def create_and_read(self) -> StoredSecret:
        """Create the Secret and return how etcd stores it."""
        metadata = {"name": self.secret.name, "labels": build_ownership_labels(self.run)}
        content = {"value": secrets.token_hex(32)}
        manifest = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": metadata,
            "stringData": content,
        }
        request = self._build_kubectl_command("create -f -", json.dumps(manifest).encode())
        log = partial(self.log, f"{CREATE_SECRET_STEP_PREFIX}{self.secret.name}", host=request.host)
        if not log(state="sending", command=request.command):
            message = "the test Secret was not created: the apply log cannot be written"
            raise InconclusiveError(Finding(message, hint=Diagnose("is its disk full? df -h")))
        # The Secret may be created even if no response arrives.
        self._may_exist = True
        output = require_executed(self.client.refresh([request])[request])
        log(state="failed" if output.rc else "done")
        require_success(output)
        return SecretsAtRest(self.cluster, self.client).stored_secret.refresh(self.secret)

    def remove(self) -> None:
        """Delete the Secret if it may exist. Call this with signals deferred."""
        if self._may_exist:
            self._may_exist = False
            self.remove_for_run(self.secret.name, self.run)

    def remove_for_run(self, name: str, run: str) -> None:
        """Delete the Secrets that have the label of `run`.

        Raises:
            InconclusiveError: The Secret `name` is not confirmed to be gone.
        """
        request = self._build_kubectl_command(
            f"delete secret -l {shlex.quote(f'{RUN_LABEL_KEY}={run}')} --ignore-not-found"
        )
        log = partial(self.log, f"{REMOVE_SECRET_STEP_PREFIX}{name}", host=request.host, of=run)
        log(state="sending", command=request.command)
        if reason := self._delete_and_get_error(request, name):
            log(state="failed", why=reason)
            hint = Fix(
                f"remove it by hand: kubectl -n {PROBE_SECRET_NAMESPACE} delete secret "
                f"{shlex.quote(name)}"
            )
            raise InconclusiveError(
                Finding(
                    f"Secret {PROBE_SECRET_NAMESPACE}/{name} may still exist",
                    details=[reason],
                    hint=hint,
                )
            )
        log(state="done")

    def _delete_and_get_error(self, request: HostCommand, name: str) -> str:
        """Send the deletion, and return why the Secret may still exist, or "" if it is gone."""
        try:
            require_success(self.client.refresh([request])[request])
            version = SecretsAtRest(self.cluster, self.client).version.refresh(
                SecretRef(PROBE_SECRET_NAMESPACE, name)
            )
        except InconclusiveError as error:
            return str(error)
        return "it still exists" if version else ""

    def _build_kubectl_command(self, arguments: str, stdin: bytes | None = None) -> HostCommand:
        """Build a kubectl command for the test Secret's namespace, to run on the first server."""
        timeout = self.cluster.limits.kubectl
        node = self.cluster.api_servers[0].name
        return HostCommand(
            node, f"{KUBECTL} -n {PROBE_SECRET_NAMESPACE} {arguments}", timeout, stdin=stdin
        )
