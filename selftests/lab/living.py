"""A world in which time passes, a tenth as long as in a lab that is started."""

import asyncio
import inspect
import json
import os
from pathlib import Path

from rke2_acceptance.lab.api import server
from rke2_acceptance.lab.command_log import CommandLog
from rke2_acceptance.lab.model.pki import parse_client_identity
from rke2_acceptance.lab.shell.commands import CommandExit, OutputChunk, run_ssh_command
from rke2_acceptance.lab.shell.streams import Stdin
from selftests.lab.world import KUBECTL, Said, world_at

POD = "/api/v1/namespaces/default/pods"
SERVER = "rke2-server.service"
DB = "/var/lib/rancher/rke2/server/db"


class Living:
    """A world that lives, and what operators do to it."""

    def __init__(self, world):
        self.world, self.store = world, world.objects

    async def raw(self, host, line, stdin=b""):
        """Run a command line as ubuntu: status, stdout, stderr."""
        log = _Mysteries()
        out, err, rc = b"", b"", 255
        async for piece in run_ssh_command(
            self.world, self.world.hosts[host], line, log, Stdin(stdin)
        ):
            if isinstance(piece, CommandExit):
                rc = piece.rc
            elif isinstance(piece, OutputChunk) and piece.is_stderr:
                err += piece.data
            elif isinstance(piece, OutputChunk):
                out += piece.data
        assert log.found == [], f"{line}: {log.found}"
        return rc, out, err

    async def ask(self, host, line, stdin=b""):
        """The same as text."""
        rc, out, err = await self.raw(host, line, stdin)
        return Said(rc, out.decode(errors="replace"), err.decode(errors="replace"), known=True)

    async def must(self, host, line, stdin=b""):
        """The output of a command that has to end with 0."""
        said = await self.ask(host, line, stdin)
        assert said.rc == 0, f"{host}: {line}: {said.err}"
        return said.out

    async def kubectl(self, host, words):
        """kubectl on a control plane."""
        return await self.ask(host, f"{KUBECTL} {words}")

    async def until(self, holds, limit=3.0):
        """Wait for the world to be so."""
        news = asyncio.Event()
        self.world.timeline.watch(news.set)
        async with asyncio.timeout(limit):
            while not holds():
                news.clear()
                await news.wait()

    def holders(self):
        """Who has the VIP."""
        return [host.name for host in self.world.list_vip_holders()]

    def ready(self, name):
        """Whether that control plane's API says `ok`."""
        return self.world.is_api_ready(self.world.hosts[name])

    async def stop(self, *names):
        """Take servers away, containers and all."""
        for name in names:
            await self.must(name, f"sudo -n systemctl stop {SERVER}")
            await self.must(name, "sudo -n /usr/local/bin/rke2-killall.sh")

    async def start(self, name):
        """Begin to start a server."""
        await self.must(name, f"sudo -n systemctl --no-block start {SERVER}")

    async def save(self, name="before"):
        """Save a snapshot on rke-cp01; its path."""
        said = await self.ask("rke-cp01", f"sudo -n rke2 etcd-snapshot save --name {name}")
        assert said.rc == 0
        line = next(line for line in said.err.splitlines() if line.endswith(' saved."'))
        return f"{DB}/snapshots/{line.split()[-2]}"

    async def reset(self, path):
        """Reset rke-cp01 from that snapshot."""
        flag = f"--cluster-reset-restore-path={path}"
        return await self.ask("rke-cp01", f"sudo -n rke2 server --cluster-reset {flag}")

    def request(self, method, path, body=None):
        answer = api(self.world, method, path, body)
        assert answer.is_modelled, f"{method} {path}"
        return answer

    def make(self, path, name, labels=(), **spec):
        body = {"metadata": {"name": name, "labels": dict(labels)}, "spec": spec}
        answer = self.request("POST", path, body)
        assert answer.status == 201, answer.body
        return answer.json_body

    def pod(self, name, *argv, image="busybox:1.36", **spec):
        container = {"name": "main", "image": image, "command": argv}
        return self.make(POD, name, containers=[container], **{"restartPolicy": "Never"} | spec)

    def now(self, name, namespace="default"):
        return self.store.get("Pod", namespace, name)

    def node(self, name):
        return self.store.get("Node", "", name)

    async def phase(self, name, *phases):
        """The pod, once it is in one of these phases."""
        await self.until(lambda: self.now(name)["status"]["phase"] in phases)
        return self.now(name)

    async def gone(self, *key):
        await self.until(lambda: self.store.peek(*key) is None)

    async def node_is(self, name, status, kind="Ready"):
        await self.until(lambda: condition(self.node(name), kind)["status"] == status)


def live(test, *faults, factor=0.1, phase="c", nodes=6):
    """Run a test in a living world."""

    async def lived():
        world = world_at(phase, ("pace", factor), *faults, nodes=nodes)
        world.start()
        try:
            await asyncio.wait_for(test(Living(world)), 20.0)
        finally:
            world.timeline.close()

    asyncio.run(lived())


def living(*faults, **settings):
    """`live` as a decorator; parameters after the first are pytest's."""

    def decorate(test):
        def lived(**given):
            live(lambda lab: test(lab, **given), *faults, **settings)

        _, *parameters = inspect.signature(test).parameters.values()
        lived.__signature__ = inspect.Signature(parameters)
        return lived

    return decorate


def api(world, method, path, body=None):
    """The first control plane's answer to the administrator; no TLS in between."""
    client = parse_client_identity(world.pki.issue_admin_certificate().certificate)
    sent = b"" if body is None else json.dumps(body).encode()
    return server.handle_api_request(
        world, world.first_control_plane, method, path, client, body=sent
    )


def condition(item, kind):
    return next(each for each in item["status"]["conditions"] if each["type"] == kind)


class _Mysteries(CommandLog):
    """Keeps what the lab did not know."""

    def __init__(self):
        self.found = []
        super().__init__(Path(os.devnull))

    def write(self, host, command, rc, unsupported):
        self.found += unsupported
        self.close()
