"""H5 and H6: whether there is something to restore."""

from __future__ import annotations

import re
import shlex
from datetime import datetime, timedelta
from typing import Any, Final

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import ran, succeeded
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host.files import is_absent, parse_digest
from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.subjects.health import questions as ask
from rke2_acceptance.subjects.health.look import Found, Look, Remark, at, quietly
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


def scheduled(look: Look) -> Found:
    """Each server's newest; its file is hashed once, at idle priority."""
    local = sorted((each for each in look.items("snapshots") if not _in_s3(each)), key=_made)
    newest, unhashed = {at(each, "spec.nodeName"): each for each in local}, {}
    look.facts["sound"] = []
    for name in (node.name for node in look.cluster.control_planes):
        if why := _unfit(newest[name], look.now - _SCHEDULED) if name in newest else "no snapshot":
            yield Finding(why, where=name, look=f"on {name}: {_THEN}")
        elif (path := newest[name]["spec"]["location"].removeprefix("file://")).endswith(".zip"):
            yield Remark("its snapshots are compressed, and were not hashed", where=name)
        elif f"{name}:{path}" in look.earlier.get("sound", ()):
            look.facts["sound"].append(f"{name}:{path}")
        else:
            unhashed[_hashing(look, name, path)] = path
    look.asker.ask(list(unhashed))
    for request, path in unhashed.items():
        yield from quietly(request.host, _sound(look, request, path))


def _hashing(look: Look, host: str, path: str) -> HostCommand:
    file = shlex.quote(f"/{path.lstrip('/')}")
    script = (
        f'stat -c "%F %s %Y" {file} && test -f {file} && head -c -{TRAILER} {file} | sha256sum && '
        f"tail -c {TRAILER} {file} | od -An -tx1"
    )
    command = f"sudo -n ionice -c 3 nice -n 19 sh -c {shlex.quote(script)}"
    return HostCommand(host, command, look.cluster.limits.snapshot_save)


def _sound(look: Look, request: HostCommand, path: str) -> Found:
    answer, host, file = look.answer(request), request.host, None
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
    items, since = look.items("snapshots"), look.now - _COPIED
    tokens = {at(each, "metadata.annotations", {}).get(f"{_OF_RKE2}token-hash") for each in items}
    if len(tokens - {None}) > 1:
        said = "not all were made with the same token"
        yield Finding(said, where="snapshots", look="keep the old one too")
    if any(_in_s3(each) and not _unfit(each, since) for each in items):
        return
    request = ask.copies(look.cluster)
    answer = look.answer(request)
    text = "" if is_absent(ran(answer)) else succeeded(answer).text
    files = re.findall(r"(?m)^regular file \d+ (\d+) .*-\d{10}(?:\.\w+)?(?<!\.part)$", text)
    if not any(int(each) > since.timestamp() for each in files):
        seen = "no copy of a snapshot from the last 24 hours, here or in S3"
        then = "copy the newest off its server, or set `etcd-s3`"
        yield Finding(seen, where=request.host, look=then)


def _unfit(item: Any, since: datetime) -> str:
    name = f"the newest snapshot, {at(item, 'spec.snapshotName')},"
    if not re.search("[1-9]", str(at(item, "status.size", 0))):
        return f"{name} has 0 bytes"
    if at(item, "status.readyToUse") is not True:
        return f"{name} is not ready to use"
    return f"{name} is of {_made(item):%Y-%m-%d %H:%M}Z" if _made(item) < since else ""


def _made(item: Any) -> datetime:
    made = at(item, "status.creationTime") or at(item, "metadata.creationTimestamp")
    return fields.is_time(made, "creationTime")


def _in_s3(item: Any) -> bool:
    return bool(at(item, "metadata.labels", {}).get(f"{_OF_RKE2}storage-node") == "s3")
