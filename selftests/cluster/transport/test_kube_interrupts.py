"""Tests of a process that is interrupted or killed during a request."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from functools import partial
from itertools import count
from pathlib import Path

import pytest

from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from selftests.cluster.transport import sockets
from selftests.cluster.transport.kube_api import silent

ROOT = Path(__file__).resolve().parents[3]

SCRIPT = """
import sys
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path
from rke2_acceptance.cluster.inventory.cluster import Bastion, Limits
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.requests import HostCommand, KubeExec, KubeGet
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport

port, known_hosts, key = int(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3])
bastion = Bastion("ops01", "127.0.0.1", port, "ubuntu", IPv4Address("10.72.0.10"), known_hosts, key)
cluster = replace(load_inventory(Path(sys.argv[4])), bastion=bastion, limits=Limits(connect=600))
client = RemoteClient(cluster, BastionTransport(cluster))
client.send([REQUEST])
"""


def test_ctrl_c_ends_an_exec_and_keeps_the_bastion_connected(kube):
    main = threading.main_thread().ident
    ended = threading.Event()

    async def handler(received):
        if "/exec" not in received.line:
            await received.respond(b"{}")
            return
        await received.upgrade()
        signal.pthread_kill(main, signal.SIGINT)
        try:
            await silent(received)
        finally:
            ended.set()

    async def until_gone(received):
        work = asyncio.ensure_future(handler(received))
        while not work.done() and not received.writer.transport.is_closing():
            await asyncio.sleep(0.01)
        work.cancel()
        await asyncio.gather(work, return_exceptions=True)

    kube.serve(until_gone)
    client = kube.client()
    with pytest.raises(KeyboardInterrupt):
        kube.execute(limit=60, client=client)
    assert ended.wait(30)
    assert isinstance(kube.get(client=client), HttpResponse)
    assert (client.bastion.connections, kube.read_count) == (1, 1)


def test_ctrl_c_cancels_queued_requests(kube):
    main = threading.main_thread().ident
    interrupt = partial(signal.pthread_kill, main, signal.SIGINT)

    arrivals = count(1)

    async def handler(received):
        # The threads race for the two slots, so any two of the requests may come first.
        if next(arrivals) == 2:
            interrupt()
        await silent(received)

    api = kube.serve(handler)
    client = kube.client(parallel_commands=2)
    requests = [KubeGet(f"/api/v1/nodes/{number}", 60) for number in (1, 2, 3, 4, 5)]
    with pytest.raises(KeyboardInterrupt):
        client.send(requests)
    time.sleep(0.2)
    assert len(api.requests) <= 3


def start_process(kube, request, **environment):
    """Start a process that sends this request, in the site's directory."""
    site = kube.site
    inventory = ROOT / "inventories" / "wetopi.yaml"
    return subprocess.Popen(
        [
            *(sys.executable, "-c", SCRIPT.replace("REQUEST", request)),
            *map(str, (site.bastion_port, site.known_hosts, site.key_file, inventory)),
        ],
        cwd=site.folder,
        env={**os.environ, "PYTHONPATH": str(ROOT), **environment},
        stderr=subprocess.PIPE,
        text=True,
    )


@pytest.mark.thorough
@pytest.mark.parametrize("waiting_for", ["the SSH handshake", "a command", "a program"])
def test_an_interrupted_process_ends_at_once(kube, waiting_for):
    async def note(reader, writer):
        reached.set()
        await sockets.silent(reader, writer)

    reached = kube.serve(silent).request_received
    kube.site.bastion.behaviours["true"] = reached.set
    request = '*(HostCommand(host, "true", 600) for host in ("ops01", "rke-cp01", "rke-cp02"))'
    if waiting_for == "the SSH handshake":
        kube.site.replaced_by(sockets.RawServer([note]))
    elif waiting_for == "a program":
        request = 'KubeExec("kube-system", "etcd-rke-cp01", "etcd", ("sleep",), 600)'
    with start_process(kube, request) as run:
        assert reached.wait(120)
        run.send_signal(signal.SIGINT)
        _, stderr = run.communicate(timeout=120)
    assert "KeyboardInterrupt" in stderr
    assert run.returncode == -signal.SIGINT


@pytest.mark.thorough
def test_the_key_is_not_on_disk_after_sigkill(kube, tmp_path):
    api = kube.serve(silent)
    scratch = tmp_path / "scratch"
    scratch.mkdir()
    request = 'KubeGet("/api/v1/nodes", 600)'
    with start_process(kube, request, TMPDIR=str(scratch), HOME=str(scratch)) as run:
        assert api.request_received.wait(120)
        run.send_signal(signal.SIGKILL)
    written = b"".join(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
    for line in kube.admin.key.splitlines()[1:-1]:
        assert line not in written
    assert b"client-key-data" not in written
