"""Compares the verification of snapshots with real etcd, for the machines lab's stage `snapshots`.

Usage: python -m selftests.machines.real_etcd DIRECTORY_OF_ETCD [SEED [CASES]]
"""

import json
import random
import socket
import struct
import subprocess
import sys
import tempfile
import time
from base64 import b64decode, b64encode
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from machines import render, topology
from machines.guest import bootstrap
from machines.pki import ClusterPki
from rke2_acceptance.lab.components.etcd.stored_objects import ENCRYPTION_KEY
from selftests.components.backup.builder import PASSWORD, WRITES, build_snapshot, overwrite, verify

TIMEOUT_SECONDS = 120
ALL_KEYS = {"key": b"\0", "range_end": b"\0"}


class EtcdFailedError(Exception):
    """etcd did not start, or refused a request."""


class Etcd:
    """A single member on the loopback interface."""

    def __init__(self, programs, directory):
        self.programs = programs
        self.directory = directory
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"

    def run_tool(self, program, *arguments):
        command = [self.programs / program, *arguments]
        result = subprocess.run(
            command, cwd=self.directory, capture_output=True, timeout=TIMEOUT_SECONDS, check=False
        )
        if result.returncode:
            raise EtcdFailedError(result.stderr[-500:])

    def call(self, path, **fields):
        body = json.dumps(fields, default=lambda value: b64encode(value).decode())
        with closing(HTTPConnection("127.0.0.1", self.port, TIMEOUT_SECONDS)) as connection:
            try:
                connection.request("POST", f"/v3/{path}", body)
                answer = json.load(connection.getresponse())
            except (OSError, HTTPException) as error:
                raise EtcdFailedError(error) from error
        if "header" not in answer:
            raise EtcdFailedError(answer)
        return answer

    def save(self):
        self.run_tool("etcdctl", f"--endpoints={self.url}", "snapshot", "save", "saved")
        return (self.directory / "saved").read_bytes()

    def list_revisions(self):
        rows = self.call("kv/range", **ALL_KEYS).get("kvs", [])
        return {
            b64decode(row["key"]).decode(errors="backslashreplace"): int(row["mod_revision"])
            for row in rows
        }


@contextmanager
def start_etcd(programs, snapshot=None, *restore_options):
    """Yield a running etcd, which is restored from the snapshot if there is one."""
    with tempfile.TemporaryDirectory() as directory:
        etcd = Etcd(programs, Path(directory))
        if snapshot is not None:
            (etcd.directory / "snapshot").write_bytes(snapshot)
            etcd.run_tool("etcdutl", "snapshot", "restore", "snapshot", *restore_options)
        command = [
            programs / "etcd",
            *(f"--listen-client-urls={etcd.url}", f"--advertise-client-urls={etcd.url}"),
            *("--listen-peer-urls=http://127.0.0.1:0", "--unsafe-no-fsync"),
            *("--heartbeat-interval=10", "--election-timeout=50"),
        ]
        with subprocess.Popen(command, cwd=directory, stderr=subprocess.DEVNULL) as process:
            try:
                wait_until_ready(etcd, process)
                yield etcd
            finally:
                process.kill()


def wait_until_ready(etcd, process):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while process.poll() is None and time.monotonic() < deadline:
        with suppress(EtcdFailedError):
            etcd.call("kv/range", key=b"ready")
            return
        time.sleep(0.05)
    raise EtcdFailedError("etcd did not start")


def restore(programs, snapshot):
    """Return the keys that etcd serves after a restore, or None unless it also accepts a write."""
    # Damage stops etcd every time, whereas a busy machine or a port that was just taken does not.
    for _ in range(2):
        with suppress(EtcdFailedError), start_etcd(programs, snapshot) as etcd:
            revisions = etcd.list_revisions()
            etcd.call("kv/put", key=b"written", value=b"afterwards")
            return revisions
    return None


def fill(etcd):
    """Write a cluster with the machines' bootstrap data, a lease, a large value and a history."""
    files = ClusterPki().build_pem_files(topology.CONTROL_PLANES[0])
    files["server/cred/encryption-config.json"] = render.render_encryption_config(ENCRYPTION_KEY)
    for name, content in files.items():
        (etcd.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (etcd.directory / name).write_text(content)
    data = bootstrap.build_bootstrap_value(etcd.directory / "server", PASSWORD).encode()
    for key, value in [*WRITES, *WRITES[-20:], (bootstrap.get_bootstrap_key(PASSWORD), data)]:
        etcd.call("kv/put", key=key.encode(), value=value)
    lease = etcd.call("lease/grant", TTL=86400)["ID"]
    etcd.call("kv/put", key=b"/registry/events/a/large", value=b"x" * 10_000, lease=lease)
    etcd.call("kv/compaction", revision=len(WRITES) + 10, physical=True)
    etcd.call("kv/deleterange", key=WRITES[-1][0].encode())


def damage(snapshot, generator):
    """Return a description of some damage, and the snapshot with it."""
    page_size, root = struct.unpack_from("<I4xQ", snapshot, 24)
    page, other = generator.sample(range(0, len(snapshot) - 32, page_size), 2)
    kind = generator.choice(
        ["trailer", "cut", "zeroed", "copied", *["header", "table", "root"] * 2]
    )
    if kind == "trailer":
        return kind, snapshot[:-4] + generator.randbytes(4)
    if kind == "cut":
        return f"cut at {page}", overwrite(snapshot[: page + 32], 0, b"")
    if kind in {"zeroed", "copied"}:
        content = bytes(page_size) if kind == "zeroed" else snapshot[other : other + page_size]
        return f"{kind} page at {page}", overwrite(snapshot, page, content)
    # The root page has etcd's own state, in its inline buckets.
    start = root * page_size if kind == "root" else page
    offset = start + generator.randrange({"header": 16, "table": 600, "root": 1300}[kind])
    flipped = bytes([snapshot[offset] ^ 1 << generator.randrange(8)])
    description = f"{flipped} after {snapshot[offset - 24 : offset]} at {offset}"
    return description, overwrite(snapshot, offset, flipped)


def list_disagreements(programs, seed=1, cases=100):
    """Yield a message for each snapshot on which the verification and etcd disagree."""
    with start_etcd(programs) as etcd:
        fill(etcd)
        good = {"saved": etcd.save(), "written by the embedded lab": build_snapshot()}
        etcd.call("maintenance/alarm", action="ACTIVATE", memberID=1, alarm="NOSPACE")
        bad = {"alarm": etcd.save()}
    with start_etcd(programs, good["saved"], "--bump-revision=1000", "--mark-compacted") as etcd:
        etcd.run_tool("etcdctl", f"--endpoints={etcd.url}", "defrag")
        dense = good["restored and defragmented"] = etcd.save()
    for name, snapshot in good.items():
        verification = verify(snapshot)
        if verification.findings or verification.contents.keys != restore(programs, snapshot):
            yield f"{name}: expected a pass with etcd's keys, got {verification.findings}"
    # These prove that the reference can fail.
    bad["zeroed pages"] = overwrite(dense, len(dense) // 2, bytes(len(dense) // 2 - 32))
    for name, snapshot in bad.items():
        if not verify(snapshot).findings or restore(programs, snapshot) is not None:
            yield f"{name}: expected both the verification and etcd to refuse it"
    generator = random.Random(seed)
    accepted = 0
    for _ in range(cases):
        description, snapshot = damage(dense, generator)
        verification = verify(snapshot)
        if not verification.findings:
            accepted += 1
            if verification.contents.keys != restore(programs, snapshot):
                yield f"{description}: it passed, but etcd fails or has other keys"
    print(f"{accepted} of {cases} damaged snapshots passed, and were tried with etcd")


if __name__ == "__main__":
    sys.exit("\n".join(list_disagreements(Path(sys.argv[1]), *map(int, sys.argv[2:]))) or 0)
