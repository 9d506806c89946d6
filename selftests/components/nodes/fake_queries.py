"""Runs the rules for a start of RKE2 on a node that a test describes, without a lab."""

from dataclasses import replace
from fnmatch import fnmatch
from types import SimpleNamespace

from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.rke2_config import CONFIG_PATH
from rke2_acceptance.components.nodes.startup import UnitSettings, parse_settings
from rke2_acceptance.components.nodes.unit_file import Service
from selftests.components.nodes.stock_hosts import CLUSTER, SERVER
from selftests.procedures.rolls.test_store import NOW

BINARY = "/usr/bin/rke2"
UNIT = UnitSettings(Service(((BINARY, "server"),), {}), BINARY, BINARY)
ETCD_ONLY = replace(SERVER, has_api_server=False)
WITHOUT_ETCD = replace(SERVER, has_etcd=False)
NO_ANSWER = Unknown("no answer")


def parse_startup(text="", node=SERVER, unit=UNIT):
    """Return the settings of a node with this configuration file, or without one if it is None."""
    files = [] if text is None else [PrivateFile(CONFIG_PATH, text.encode())]
    return parse_settings(node, unit, files)


def fake_query(result):
    """Return a query with this result, or with that of this function. `Unknown` makes it raise."""

    def subquery(*args, **_):
        yield []
        value = result(*args) if callable(result) else result
        if isinstance(value, Unknown):
            raise InconclusiveError(value.reason)
        return value

    return SimpleNamespace(subquery=subquery)


def build_result(output):
    """Return the result of a command from its output, or from its exit status."""
    status = output if isinstance(output, int) else 0
    stdout = b"" if status else output.encode()
    return CommandResult(HostCommand(SERVER.name, "command", 1), status, stdout, b"", NOW, 0)


def build_context(cluster=CLUSTER, *, files=None, commands=None, **results):
    """Return a context whose nodes have these files, outputs of commands and results of queries."""
    texts = {BINARY: ""} | (files or {})

    def read(_node, patterns):
        missing = {path: PrivateFile(path, exists=False) for path in patterns if "*" not in path}
        paths = [path for path in texts if any(fnmatch(path, pattern) for pattern in patterns)]
        return missing | {path: PrivateFile(path, texts[path].encode()) for path in paths}

    def list_missing(_node, paths):
        return {path for path in paths if path.startswith("/") and path not in texts}

    queries = {"read": read, "missing_paths": list_missing} | results
    observer = SimpleNamespace(**{name: fake_query(result) for name, result in queries.items()})
    observer.command_on = fake_query(lambda _, command: build_result(commands[command])).subquery
    return SimpleNamespace(
        cluster=cluster, limits=cluster.limits, query=lambda _: observer, has_open_restore=False
    )


def run(steps, response=None):
    """Return the result of a query. Each request that it sends itself gets the response."""
    client = SimpleNamespace(send=lambda requests: dict.fromkeys(requests, response))
    return run_query(client, steps)


def assert_findings(steps, *expected):
    """Assert that a check yields one finding for each `LEVEL: text` that is not empty.

    The text may be any part of the finding. Backticks are ignored.
    """
    findings = run(collect_findings(steps))
    wanted = [row.split(": ", 1) for row in expected if row]
    assert [finding.level for finding in findings] == [level for level, _ in wanted], findings
    for finding, (_, text) in zip(findings, wanted, strict=True):
        assert text.replace("`", "") in finding.replace("`", ""), finding
