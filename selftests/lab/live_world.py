"""Helpers for tests of a live world, which runs on a virtual clock and without sockets."""

import asyncio
import inspect
import json
import os
import selectors
from annotationlib import Format
from pathlib import Path

from rke2_acceptance.lab.api import server
from rke2_acceptance.lab.command_log import CommandLog
from rke2_acceptance.lab.model.pki import parse_client_identity
from rke2_acceptance.lab.shell.commands import CommandExit, OutputChunk, run_ssh_command
from rke2_acceptance.lab.shell.streams import Stdin
from selftests.lab.world import KUBECTL, CommandResult, world_at

POD = "/api/v1/namespaces/default/pods"
SERVER = "rke2-server.service"
DB = "/var/lib/rancher/rke2/server/db"


class _SkippingSelector(selectors.DefaultSelector):
    """A selector that advances a clock instead of waiting."""

    now = 0.0

    def select(self, timeout=None):
        self.now += timeout or 0.0
        return super().select(0)


class _VirtualTimeLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock stands still while code runs, and then jumps to the next timer.

    The order of events therefore depends only on their delays, and not on the machine's load.
    """

    def __init__(self):
        self._clock = _SkippingSelector()
        super().__init__(self._clock)

    def time(self):
        return self._clock.now


class LiveWorld:
    """A world whose timeline is running, with helpers for what operators do to it."""

    def __init__(self, world):
        self.world, self.store = world, world.objects

    async def run_raw(self, host, line, stdin=b""):
        """Run a command line as ubuntu and return its status, stdout and stderr as bytes."""
        log = _UnsupportedCommandLog()
        out, err, rc = b"", b"", 255
        async for event in run_ssh_command(
            self.world, self.world.hosts[host], line, log, Stdin(stdin)
        ):
            if isinstance(event, CommandExit):
                rc = event.rc
            elif isinstance(event, OutputChunk) and event.is_stderr:
                err += event.data
            elif isinstance(event, OutputChunk):
                out += event.data
        assert log.unsupported == [], f"{line}: {log.unsupported}"
        return rc, out, err

    async def run(self, host, line, stdin=b""):
        """Run a command line as ubuntu and return the result as text."""
        rc, out, err = await self.run_raw(host, line, stdin)
        return CommandResult(
            rc, out.decode(errors="replace"), err.decode(errors="replace"), known=True
        )

    async def run_checked(self, host, line, stdin=b""):
        """Run a command line, assert that it exits 0 and return its stdout."""
        result = await self.run(host, line, stdin)
        assert result.rc == 0, f"{host}: {line}: {result.err}"
        return result.out

    async def kubectl(self, host, arguments):
        """Run kubectl with these arguments on a server."""
        return await self.run(host, f"{KUBECTL} {arguments}")

    async def wait_until(self, predicate, limit=3.0):
        """Wait until the predicate is true, or raise TimeoutError."""
        changed = asyncio.Event()
        self.world.timeline.watch(changed.set)
        async with asyncio.timeout(limit):
            while not predicate():
                changed.clear()
                await changed.wait()

    def vip_holders(self):
        """Return the names of the hosts that have the VIP."""
        return [host.name for host in self.world.list_vip_holders()]

    def is_api_ready(self, name):
        """Return whether the API server on the named host is ready."""
        return self.world.is_api_ready(self.world.hosts[name])

    async def stop(self, *names):
        """Stop rke2-server and all its containers on the named hosts."""
        for name in names:
            await self.run_checked(name, f"sudo -n systemctl stop {SERVER}")
            await self.run_checked(name, "sudo -n /usr/local/bin/rke2-killall.sh")

    async def start(self, name):
        """Start rke2-server on the named host without waiting for it."""
        await self.run_checked(name, f"sudo -n systemctl --no-block start {SERVER}")

    async def save_snapshot(self, name="before"):
        """Save an etcd snapshot on rke-cp01 and return its path."""
        result = await self.run("rke-cp01", f"sudo -n rke2 etcd-snapshot save --name {name}")
        assert result.rc == 0
        line = next(line for line in result.err.splitlines() if line.endswith(' saved."'))
        return f"{DB}/snapshots/{line.split()[-2]}"

    async def reset_cluster(self, path):
        """Run a cluster reset on rke-cp01 that restores this snapshot."""
        flag = f"--cluster-reset-restore-path={path}"
        return await self.run("rke-cp01", f"sudo -n rke2 server --cluster-reset {flag}")

    def request(self, method, path, body=None):
        """Send an API request, assert that the lab supports it and return the response."""
        response = send_api_request(self.world, method, path, body)
        assert response.is_modelled, f"{method} {path}"
        return response

    def create(self, path, name, labels=(), **spec):
        """Create an object with this spec through the API and return it."""
        body = {"metadata": {"name": name, "labels": dict(labels)}, "spec": spec}
        response = self.request("POST", path, body)
        assert response.status == 201, response.body
        return response.json_body

    def create_pod(self, name, *argv, image="busybox:1.36", **spec):
        """Create a pod that runs this command in the default namespace, and return it."""
        container = {"name": "main", "image": image, "command": argv}
        return self.create(POD, name, containers=[container], **{"restartPolicy": "Never"} | spec)

    def get_pod(self, name, namespace="default"):
        return self.store.get("Pod", namespace, name)

    def get_node(self, name):
        return self.store.get("Node", "", name)

    async def wait_for_phase(self, name, *phases):
        """Wait until the pod is in one of these phases, and return it."""
        await self.wait_until(lambda: self.get_pod(name)["status"]["phase"] in phases)
        return self.get_pod(name)

    async def wait_until_deleted(self, *key):
        """Wait until the object with this kind, namespace and name no longer exists."""
        await self.wait_until(lambda: self.store.peek(*key) is None)

    async def wait_for_condition(self, name, status, kind="Ready"):
        """Wait until the node's condition has this status."""
        await self.wait_until(lambda: get_condition(self.get_node(name), kind)["status"] == status)


def run_live(test, *faults, factor=0.1, phase="c", nodes=6):
    """Run an async test in a live world with these faults."""

    async def run_test():
        world = world_at(phase, ("pace", factor), *faults, nodes=nodes)
        world.start()
        try:
            await asyncio.wait_for(test(LiveWorld(world)), 20.0)
        finally:
            world.timeline.close()

    with asyncio.Runner(loop_factory=_VirtualTimeLoop) as runner:
        runner.run(run_test())


def live_test(*faults, **settings):
    """Return a decorator that runs an async test in a live world.

    The world is the test's first parameter, and pytest supplies the others.
    """

    def decorate(test):
        def run_test(**parameters):
            run_live(lambda lab: test(lab, **parameters), *faults, **settings)

        _, *parameters = inspect.signature(
            test, annotation_format=Format.STRING
        ).parameters.values()
        run_test.__signature__ = inspect.Signature(parameters)
        return run_test

    return decorate


def send_api_request(world, method, path, body=None):
    """Send a request to the first API server as the admin, without TLS; return the response."""
    client = parse_client_identity(world.pki.issue_admin_certificate().certificate)
    sent = b"" if body is None else json.dumps(body).encode()
    return server.handle_api_request(
        world, world.first_control_plane, method, path, client, body=sent
    )


def get_condition(item, kind):
    """Return the object's status condition of this type."""
    return next(entry for entry in item["status"]["conditions"] if entry["type"] == kind)


class _UnsupportedCommandLog(CommandLog):
    """A command log that collects the commands that the lab does not support."""

    def __init__(self):
        self.unsupported = []
        super().__init__(Path(os.devnull))

    def write(self, host, command, rc, unsupported, absent=()):
        self.unsupported += unsupported
        self.close()
