"""A fake cluster with one credential in etcd and a CLEANUP STOP file on the bastion."""

import json
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeChange,
    NoResponse,
)
from rke2_acceptance.common.findings.attestations import Attestation
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.secrets.cleanup_stop import get_repository_credential
from rke2_acceptance.components.secrets.credential import CredentialCleanup
from rke2_acceptance.components.secrets.encryption import CONFIG_HASH_ANNOTATION
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import DrillLocks
from selftests.components.texts import CPS, items, node_object
from selftests.components.world import AT, wetopi

STATUS = {"stage": "start", "activekey": "AES-CBC k", "enable": True, "hashmatch": True}
UID, VERSION = "aaaaaaaa-1111", "12"


class BlockedError(Exception):
    """Raised in place of the fixture that ends a gate as BLOCKED."""


@dataclass
class FakeCluster:
    """A client that responds as the cluster would, and records what it receives.

    Attributes:
        secret: The Secret's UID and resourceVersion, or None if it does not exist.
        value: The masked dump of the value in etcd, as the node prints it.
        file: The content of the stop file on the bastion.
        unreadable: Whether reading the stop file fails.
        unwritable: Whether writing the stop file fails.
        latched: Whether the drill latch is set.
        encryption_enabled: Whether check (i) passes.
        delete_status: The HTTP status of the deletion, or None for no response.
        deletes: Whether the deletion takes effect.
        replacement: The Secret that has the same name after the deletion, if any.
        changes: Whether the Secret changes between any two reads.
        authorized_by: The operator who authorized the deletion, if any.
        attestation: The text that attests the revocation, if any.
    """

    secret: tuple[str, str] | None = (UID, VERSION)
    value: str = " 6b 38 73 00 -- -- -- -- -- -- -- -- -- -- -- -- -- --\n181\n"
    file: dict[str, Any] | None = None
    unreadable: bool = False
    unwritable: bool = False
    latched: bool = False
    encryption_enabled: bool = True
    delete_status: int | None = 200
    deletes: bool = True
    replacement: tuple[str, str] | None = None
    changes: bool = False
    authorized_by: str | None = None
    attestation: str | None = None
    signal: str | None = None
    log_breaks: bool = False
    log: list[dict[str, Any]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    facts: dict[str, Any] = field(default_factory=dict)
    sent: list[KubeChange] = field(default_factory=list)

    def send(self, requests):
        return {request: self._answer(request) for request in requests}

    refresh = send

    def _answer(self, request):
        if isinstance(request, KubeChange):
            return self._delete(request)
        assert isinstance(request, HostCommand)
        out, err, rc = self._host(request)
        return CommandResult(request, rc, out.encode(), err.encode(), AT, 0.01)

    def _host(self, request):
        line = request.command
        if "jsonpath" in line:
            return self._version(), "", 0
        if "etcdctl" in line:
            return self.value, "", 0
        if "secrets-encrypt" in line:
            return json.dumps(STATUS | {"enable": self.encryption_enabled}), "", 0
        if "get nodes" in line:
            nodes = [node_object(name) for name in CPS]
            for node in nodes:
                node["metadata"]["annotations"] = {CONFIG_HASH_ANNOTATION: "start-1"}
            return items(nodes), "", 0
        return self._bastion(request)

    def _bastion(self, request):
        line = request.command
        if line.startswith("head "):
            return self._read()
        if "cleanup-stop" in line:
            if self.unwritable:
                return "", "No space left on device", 1
            self.file = json.loads(request.stdin or b"")
        elif line.startswith("ls ") and self.latched:
            return "latch\n", "", 0
        return "", "", 0

    def _read(self):
        if self.unreadable:
            return "", "head: cannot open 'x' for reading: Permission denied", 1
        if self.file is None:
            return "", "head: cannot open 'x' for reading: No such file or directory", 1
        return json.dumps(self.file), "", 0

    def _version(self):
        if self.secret is None:
            return ""
        uid, version = self.secret
        if self.changes:
            self.secret = uid, str(int(version) + 1)
        return f"{uid} {version} 2026-11-30T10:00:00Z"

    def _delete(self, request):
        self.sent.append(request)
        assert request.method == "DELETE"
        assert request.secret
        preconditions = json.loads(request.body or "")["preconditions"]
        if self.secret and preconditions != {
            "uid": self.secret[0],
            "resourceVersion": self.secret[1],
        }:
            return HttpResponse(request, 409, b'{"message":"modified"}', AT, 0.01)
        if self.deletes:
            self.secret = self.replacement
        if self.delete_status is None:
            return NoResponse(request, "the link was lost", AT, 1.0)
        return HttpResponse(request, self.delete_status, b'{"message":"no"}', AT, 0.01)

    @contextmanager
    def authorized(self):
        if self.authorized_by is None:
            yield None
            return
        if self.latched:
            raise InconclusiveError("the latch is set")
        yield self.context(self.authorized_by)

    def context(self, name):
        authorization = Authorization(
            name, frozenset({"G.4"}), datetime.now(UTC), 2700.0, "id", "op"
        )
        return DrillContext(
            cluster=wetopi(),
            run="me",
            gate="G.4",
            client=self,
            clear_cache=lambda: None,
            locks=DrillLocks(wetopi(), self, {"run": "me"}),
            authorization=authorization,
            log=self.step,
            get_pending_signal=lambda: self.signal,
            show_progress=self.notes.append,
            record_deviation=self.notes.append,
            add_note=self.notes.append,
        )

    def step(self, title, /, **fields):
        if not self.log_breaks:
            self.log.append({"step": title, **fields})
        return not self.log_breaks

    def event(self, state, **fields):
        return self.step("CLEANUP STOP", state=state, **fields)

    @property
    def events(self):
        return [record for record in self.log if record["step"] == "CLEANUP STOP"]

    @property
    def titles(self):
        return [f"{record['step']}: {record.get('state')}" for record in self.log]

    def get_attestation(self):
        if self.attestation is None:
            return None
        return Attestation("G.4", self.attestation, "Ana", "2026-11-30T12:00:00Z")

    def cleanup(self):
        def block(reason):
            raise BlockedError(reason)

        return CredentialCleanup(
            cluster=wetopi(),
            client=self,
            run="me",
            get_events=lambda: self.events,
            log=self.event,
            authorized_context=self.authorized,
            get_statement=self.get_attestation,
            record=self.facts.__setitem__,
            block_gate=block,
            notify=self.notes.append,
        )

    def run_gate(self):
        """Run the gate and return `PASS`, `FAIL …`, `UNKNOWN …` or `BLOCKED …`."""
        try:
            findings = self.cleanup().check_credential_protected(
                get_repository_credential(wetopi())
            )
        except InconclusiveError as error:
            return f"UNKNOWN {error}"
        except BlockedError as blocked:
            return f"BLOCKED {blocked}"
        return f"FAIL {'; '.join(findings)}" if findings else "PASS"


ENCRYPTED = " 6b 38 73 3a 65 6e 63 3a 61 65 73 63 62 63 3a 76 31 3a\n667\n"
