"""Runs the gates of a restore and their printed commands on an embedded lab in this process.

The gates, the observation and both shell scripts are the real ones. There is no SSH and no pytest
run, and the lab's time passes only in `pass_time`, so a whole restore is quick and repeatable.
"""

import asyncio
import re
import selectors
import shlex
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from importlib import import_module
from unittest.mock import patch

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    ExecResult,
    HostCommand,
    HttpResponse,
    KubeExec,
    NoResponse,
)
from rke2_acceptance.cluster.transport.adaptation import adapt_request
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.lab.api.server import handle_api_request
from rke2_acceptance.lab.components.restore.operator import list_printed_steps, run_printed_command
from rke2_acceptance.lab.components.restore.snapshots import build_snapshot
from rke2_acceptance.lab.model import provision
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import parse_client_identity
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Stdin, Streams
from rke2_acceptance.operations.restore.attempt import Workspace
from rke2_acceptance.operations.restore.commands import CommandFormatter
from rke2_acceptance.operations.restore.context import RestoreContext, RestoreRequest, RestoreRun
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.session.restore.procedure import STEPS
from selftests.operations.health.harness import load_example

FIRST = "rke-cp01"
SECOND = "rke-cp02"
THIRD = "rke-cp03"
AGENT = "rke-platform01"
SERVER_DIR = "/var/lib/rancher/rke2/server"
CONFIG = "/etc/rancher/rke2/config.yaml"
WITHOUT_API = {"quorum": "it is lost", "loss": "the API is down"}


class _SkippingSelector(selectors.SelectSelector):
    """Advances a clock instead of waiting."""

    clock = 0.0

    def select(self, timeout=None):
        assert timeout is not None, "a command would wait forever"
        self.clock += timeout
        return []


class LabClient:
    """Runs requests directly on the lab's hosts."""

    def __init__(self, lab):
        self._lab = lab
        self._cache = {}

    def send(self, requests):
        for request in requests:
            if request not in self._cache:
                self._cache[request] = self.send_uncached(request)
        return {request: self._cache[request] for request in requests}

    prefetch = send

    def refresh(self, requests):
        self.discard(requests)
        return self.send(requests)

    def discard(self, requests):
        for request in requests:
            self._cache.pop(request, None)

    def get_cached(self, request):
        return self._cache.get(request)

    def send_uncached(self, request):
        world = self._lab.world
        now = datetime.now(UTC)
        if isinstance(request, HostCommand):
            if world.hosts[request.host].link is not LinkState.UP:
                return NoResponse(request, f"{request.host} is unreachable", now, 0)
            command = adapt_request(self._lab.cluster, request).command
            user = world.hosts[request.host].machine.user
            status, streams = self._lab.run_shell(request.host, command, request.stdin, user)
            return CommandResult(request, status, bytes(streams.out), bytes(streams.err), now, 0)
        server = next(filter(world.is_api_ready, world.control_planes), None)
        if server is None:
            return NoResponse(request, "the API is down", now, 0)
        if isinstance(request, KubeExec):
            kubectl = f"{server.data_dir}/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml"
            target = ("-n", request.namespace, "exec", request.pod, "-c", request.container)
            command = f"{kubectl} {shlex.join([*target, '--', *request.argv])}"
            status, streams = self._lab.run_shell(server.name, command)
            return ExecResult(request, status, bytes(streams.out), bytes(streams.err), now, 0)
        certificate = server.files.read(f"{server.data_dir}/server/tls/client-kube-apiserver.crt")
        identity = parse_client_identity(certificate)
        response = handle_api_request(world, server, "GET", request.path, identity)
        return HttpResponse(request, response.status, response.body.encode(), now, 0)

    def download(self, request, on_data):
        result = self.send_uncached(request)
        if isinstance(result, CommandResult):
            on_data(result.stdout)
        return result

    def drop_repeated_evidence(self):
        """No evidence is kept."""

    def extend(self, _cluster):
        """There are no routes to change."""


@dataclass
class StepResult:
    """The messages of the gates that stop the step, and what the step would print."""

    failures: dict = field(default_factory=dict)
    accepted: list = field(default_factory=list)
    headline: str = ""
    commands: list = field(default_factory=list)
    steps: list = field(default_factory=list)
    observation: object = None
    rows: list = field(default_factory=list)
    facts: dict = field(default_factory=dict)  # those of the last gate

    @property
    def title(self):
        return re.sub(r"^Step \d+ of about \d+: ", "", self.headline)

    @property
    def text(self):
        return "\n".join([self.headline, *self.failures.values(), *map(" ".join, self.rows)])


class RestoreLab:
    """A cluster, a snapshot of it on the workstation, and an operator."""

    def __init__(self, directory, example=None, seed=b"restore", nodes=4):
        self.directory = directory
        played = load_example(example) if example else None
        # The seed decides, among other things, which server is etcd's leader.
        fixed_seed = replace(Seed.load_or_create(directory), value=seed)
        with patch.object(Seed, "load_or_create", return_value=fixed_seed):
            lab = Lab(LabSettings(directory, (), nodes, Phase.G, cluster=played))
        self.cluster = load_inventory(lab.write_inventory_only())
        self.set_limits(journal_quiet=0.0, peer_rejoin=3600.0, cluster_reset=3600.0)
        self.world = lab.world
        selector = _SkippingSelector()
        self._loop = asyncio.SelectorEventLoop(selector)
        self._loop.time = lambda: selector.clock
        self.call(self.world.start)
        self.ledger = Ledger.open(directory, self.cluster.name)
        self.snapshot = directory / "snapshot"
        self.take_snapshot()
        self.token = directory / "token"
        self.token.write_text(provision.get_join_secret(self.world))
        self.installer = directory / "install.sh"
        self.installer.write_bytes(provision.INSTALLER_SCRIPT)
        self.workspace = Workspace(directory / "workspace")

    def close(self):
        self.call(self.world.timeline.close)
        self.pass_time(0.1)
        self._loop.close()

    def set_limits(self, **limits):
        self.cluster = replace(self.cluster, limits=replace(self.cluster.limits, **limits))

    def take_snapshot(self):
        self.snapshot.write_bytes(build_snapshot(self.world, self.world.etcd[0]))

    def call(self, function, *arguments):
        """Call a function of the lab that needs its event loop."""

        async def call_in_loop():
            function(*arguments)
            self.world.timeline.notify_watchers()

        self._loop.run_until_complete(call_in_loop())

    def pass_time(self, seconds=3.0):
        self._loop.run_until_complete(self.world.timeline.sleep(seconds))

    def run_shell(self, host, command, stdin=None, user="root"):
        shell = Shell.login(self.world, self.world.hosts[host], user)
        streams = Streams(Stdin(stdin or b""))
        status = self._loop.run_until_complete(shell.run_line(command, streams))
        assert not shell.session.unsupported
        return status, streams

    def on(self, host, command):
        """Run a command by hand, require that it succeeds, and return its output."""
        status, streams = self.run_shell(host, command)
        assert status == 0, streams.err
        return streams.out.decode()

    def disconnect(self, host):
        """Take a host off the network, and let the other servers elect a leader."""
        self.call(setattr, self.world.hosts[host], "link", LinkState.DOWN)
        self.pass_time()

    def destroy_data(self, *servers):
        for server in servers:
            self.on(server, f"rke2-killall.sh && rm -rf {SERVER_DIR}/db")

    def try_command(self, line):
        """Run a printed command, and return its exit status and its errors."""
        return self._loop.run_until_complete(run_printed_command(self.world, line, self.directory))

    def obey(self, result):
        """Run all commands of a step, each of which must succeed."""
        assert not result.failures, result.text
        for line in result.commands:
            status, errors = self.try_command(line)
            assert status == 0, f"{line}\n{errors}"
        self.pass_time()

    def hand_over(self, name="colleague"):
        """Continue on another workstation, which has its own log."""
        (self.directory / name).mkdir(mode=0o700, exist_ok=True)
        self.workspace = Workspace(self.directory / name / "workspace")
        self.ledger = Ledger.open(self.directory / name, self.cluster.name)

    def accept(self, risk, step="next"):
        return self.step(step, accepted={risk: "I accept it"}, authorized_by="Lead")

    def before(self, **options):
        defaults = {
            "snapshot": str(self.snapshot),
            "token_file": self.token,
            "server": self.cluster.etcd_nodes[0].name,
            "installer": self.installer,
            "authorized_by": "Lead",
        }
        return self.step("before", **defaults | options)

    def begin(self, **options):
        """Run `before`, which must let the restore begin, and return the attempt's id."""
        result = self.before(**options)
        assert not result.failures, result.text
        return self.workspace.load().id

    def advance(self, until=None, step="next"):
        """Obey the step until it stops, has no command or prints this one. Return that result."""
        for _ in range(30):
            result = self.step(step)
            if not result.commands or any(words[1] == until for words in result.steps):
                return result
            self.obey(result)
        raise AssertionError(f"no progress: {result}")

    def finish(self):
        """Obey `next` to the end, and require that `after` passes."""
        result = self.advance()
        assert result.headline == "No action is left.", result.text
        result = self.step("after")
        assert not result.failures, result.text

    def step(self, name, **options):
        """Run the gates of a step in order, and return a `StepResult`."""
        import_module(f"tests.restore.test_{name}")
        run = self._build_run(name, **options)
        result = StepResult()
        stopped = set()
        tasks = STEPS[name].expand(self.workspace.load() or run.attempt, self.cluster).tasks
        for task, declared in tasks:
            if stopped.intersection(task.waits_for) or not self._run_gate(declared, run, result):
                stopped.add(task.key)
        result.observation = run.observation
        for line in result.commands:
            result.steps += list_printed_steps(line, self.directory)
        return result

    def _build_run(self, name, **options):
        client = LabClient(self)
        return RestoreRun(
            RestoreRequest(name, **{"may_wait": False} | options),
            self.workspace,
            client,
            CommandFormatter(self.cluster, self.workspace, str),
            "operator",
            self.ledger.run,
            self.ledger.read,
            self.ledger.append,
            "restore {}".format,
            self.directory,
        )

    def build_context(self, attempt, observation, **options):
        """Return a context for calling one check on a changed observation."""
        run = self._build_run("before", **options)
        run.attempt = attempt
        run.observation = observation
        client = PathLookupClient(self.cluster, run.client)
        return RestoreContext(self.cluster, client, "", datetime.now(UTC), {}, run, wait=self._wait)

    def _run_gate(self, declared, run, result):
        """Add a gate's outcome to the result, and return whether the step may go on."""
        facts = {}
        result.facts = facts
        name = declared.gate.id.rpartition(".")[2]
        client = PathLookupClient(self.cluster, run.client)
        context = RestoreContext(
            self.cluster, client, declared.gate.id, datetime.now(UTC), facts, run, wait=self._wait
        )
        try:
            declared.test(context)
        except (AssertionError, InconclusiveError) as error:
            if "accepted" in facts:
                result.accepted.append(name)
            else:
                result.failures[name] = str(error)
        result.headline += facts.get("headline", "")
        result.commands += facts.get("commands", ())
        result.rows += facts.get("rows", ())
        return name not in result.failures

    def _wait(self, observe, until, **_limits):
        for _ in range(3):
            if until(value := observe()):
                return value
            self.pass_time()
        raise CheckFailedError("timed out")
