"""H5 and H6: whether there is something to restore."""

from __future__ import annotations

import re
import shlex
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import ran, succeeded
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host.files import is_absent, parse_digest
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.asking.requests import Answer, HostCommand
from rke2_acceptance.asking.rows import Row, typed
from rke2_acceptance.subjects.health.look import Found, Look, Remark, quietly
from rke2_acceptance.subjects.health.objects import Item, Listed
from rke2_acceptance.subjects.restore.snapshot.files import (
    TRAILER,
    SnapshotFile,
    parse_size,
    parse_trailer,
    sound,
)

_SCHEDULED: Final = timedelta(hours=13)
"""RKE2 saves one at 00:00 and at 12:00."""
_COPIED: Final = timedelta(hours=24)
_OF_RKE2: Final = "etcd.rke2.cattle.io/snapshot-"
_THEN: Final = "journalctl -u rke2-server -g snapshot; sudo rke2 etcd-snapshot save"


class _Spec(Row, frozen=True):
    snapshot_name: str = ""
    node_name: str = ""
    location: str | None = None


class _Status(Row, frozen=True):
    size: Any = None  # a quantity: 5, "5" or "5Mi"
    ready_to_use: Any = None
    creation_time: str = ""


class _Snapshot(Item, frozen=True):
    spec: _Spec = _Spec()
    status: _Status = _Status()

    def made(self) -> datetime:
        made = self.status.creation_time or self.metadata.creation_timestamp
        return fields.is_time(made, "creationTime")

    def in_s3(self) -> bool:
        return self.metadata.labels.get(f"{_OF_RKE2}storage-node") == "s3"

    def unfit(self, since: datetime) -> str:
        if not re.search("[1-9]", str(self.status.size)):
            return "has 0 bytes"
        if self.status.ready_to_use is not True:
            return "is not ready to use"
        return f"is of {self.made():%Y-%m-%d %H:%M}Z" if self.made() < since else ""


class SnapshotFiles(Observer):
    """The files of snapshots, on the servers and on the bastion."""

    @question
    def copies(self) -> Asking[list[int]]:
        """When each whole copy on the bastion was written, in seconds since 1970."""
        folder = self.cluster.operations.get("snapshots", "~/rke2-snapshots")
        stat = f"stat -c '%F %s %Y %n' {folder}/*"
        output = ran((yield self.command_on(self.cluster.bastion.name, stat)))
        text = "" if is_absent(output) else succeeded(output).text
        whole = r"(?m)^regular file \d+ (\d+) .*-\d{10}(?:\.\w+)?(?<!\.part)$"
        return list(map(int, re.findall(whole, text)))

    @question
    def hashed(self, paths: dict[str, str]) -> Asking[dict[str, Answer]]:
        """Size, digest and trailer of one file of each host, at idle priority."""
        return dict((yield {host: self._hashing(host, path) for host, path in paths.items()}))

    def _hashing(self, host: str, path: str) -> HostCommand:
        file = shlex.quote(f"/{path.lstrip('/')}")
        script = (
            f'stat -c "%F %s %Y" {file} && test -f {file} && head -c -{TRAILER} {file} | sha256sum'
            f" && tail -c {TRAILER} {file} | od -An -tx1"
        )
        command = f"sudo -n ionice -c 3 nice -n 19 sh -c {shlex.quote(script)}"
        return HostCommand(host, command, self.cluster.limits.snapshot_save)


def scheduled(look: Look) -> Found:
    """Each server's newest; its file is hashed once."""
    local = [each for each in look.items(Listed.SNAPSHOTS, _Snapshot) if not each.in_s3()]
    newest, unhashed = {e.spec.node_name: e for e in sorted(local, key=_Snapshot.made)}, {}
    look.facts["sound"] = []
    for name in (node.name for node in look.cluster.control_planes):
        finding = partial(Finding, where=name, look=f"on {name}: {_THEN}")
        if (own := newest.get(name)) is None:
            yield finding(f"{name} has no snapshot")
        elif why := own.unfit(look.now - _SCHEDULED):
            yield finding(f"the newest snapshot {why}", rows=[own.spec.snapshot_name])
        elif (path := typed(own.spec.location, str).removeprefix("file://")).endswith(".zip"):
            yield Remark("its snapshots are compressed, and were not hashed", where=name)
        elif f"{name}:{path}" in look.earlier.get("sound", ()):
            look.facts["sound"].append(f"{name}:{path}")
        else:
            unhashed[name] = path
    for host, answer in look.beside(SnapshotFiles).hashed(unhashed).items():
        yield from quietly(host, _sound(look, answer, host, unhashed[host]))


def _sound(look: Look, answer: Answer, host: str, path: str) -> Found:
    file = None
    if not is_absent(ran(answer)):
        stat, body, end = succeeded(answer).text.split("\n", 2)
        file = SnapshotFile(
            host, path, *parse_size(stat), "", parse_digest(body), parse_trailer(end)
        )
    if not (found := sound(file, host, path)):
        look.facts["sound"].append(f"{host}:{path}")
    yield from (Finding(each, where=host) for each in found)


def copied(look: Look) -> Found:
    """A recent one lies elsewhere, and one token opens them all."""
    items, since = list(look.items(Listed.SNAPSHOTS, _Snapshot)), look.now - _COPIED
    tokens = {each.metadata.annotations.get(f"{_OF_RKE2}token-hash") for each in items}
    if len(tokens - {None}) > 1:
        said = "not all were made with the same token"
        yield Finding(said, where="snapshots", look="keep the old token: the older ones need it")
    if any(each.in_s3() and not each.unfit(since) for each in items):
        return
    if not any(each > since.timestamp() for each in look.beside(SnapshotFiles).copies()):
        seen = "no copy of a snapshot from the last 24 hours, here or in S3"
        then = "copy the newest off its server, or set `etcd-s3`"
        yield Finding(seen, where=look.cluster.bastion.name, look=then)
