"""Reads the command line of a step of a restore, and refuses it before any host is contacted."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pytest

from rke2_acceptance.cluster.inventory.names import expand_host_name
from rke2_acceptance.common.messages.text import quote_argument, suggest_names
from rke2_acceptance.operations.restore.context import RestoreRequest
from rke2_acceptance.operations.restore.risks import RISKS_BY_STEP, RISKS_OF_ONE_NODE
from rke2_acceptance.procedures.rolls.version import Rke2Version
from rke2_acceptance.session.arguments.acceptances import require_no_withdrawal
from rke2_acceptance.session.arguments.parsing import clean_option_text, parse_masked_text
from rke2_acceptance.session.changes.drills import parse_window_seconds
from rke2_acceptance.session.restore.options import OPTIONS_BY_STEP
from rke2_acceptance.session.restore.procedure import STEPS
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_STATEMENTS: Final = ("--accept", "--off", "--destroyed", "--replace")


def parse_request(config: pytest.Config, step: str, cluster: Cluster) -> RestoreRequest:
    """Return the options of the step, or raise `UsageError`."""
    given = read_options(config, step)
    if not cluster.etcd_nodes:
        raise pytest.UsageError("this cluster has no etcd, so restore its external datastore")
    accepted, off, destroyed, replaced = (
        _parse_statements(name, given.get(name, [])) for name in _STATEMENTS
    )
    for name, reason in accepted.items():
        require_no_withdrawal(name, reason)
    saved_token = cluster.controller.get("node_token")
    lab_token = getattr(config.option, "lab_token_file", None)
    request = RestoreRequest(
        step,
        snapshot=given.get("--snapshot", ""),
        token_file=_parse_path(given.get("--token-file")) or saved_token or lab_token,
        server=_find_node(cluster, given["--server"]) if "--server" in given else "",
        keeps_data="--keep-data" in given,
        is_rollback="--rollback" in given,
        version=given.get("--to", ""),
        installer=_parse_path(given.get("--installer")),
        artifacts=_parse_path(given.get("--artifacts")),
        save_directory=_parse_path(given.get("--save-to")),
        authorized_by=config.option.authorize or "",
        window=parse_window_seconds(config.option.window) if config.option.window else 0.0,
        may_wait="--no-wait" not in given,
        accepted={_parse_risk(step, name, cluster): reason for name, reason in accepted.items()},
        off={_find_node(cluster, name): reason for name, reason in off.items()},
        back=tuple(_find_node(cluster, name) for name in given.get("--back", ())),
        destroyed={_find_node(cluster, name): reason for name, reason in destroyed.items()},
        replaced=replaced,
    )
    for name in set(request.back) & {*request.off, *request.destroyed}:
        raise pytest.UsageError(f"{name} cannot be both --back and --off or --destroyed")
    if step == "before" and not config.option.plan:
        _require_consistent(request)
        return replace(request, server=_choose_server(request, cluster))
    return request


def read_options(config: pytest.Config, step: str) -> dict[str, Any]:
    """Return the value of each option that was given, by its short name."""
    names = dict.fromkeys(name for options in OPTIONS_BY_STEP.values() for name in options)
    values = {name: config.getoption(f"--rke2-{name.removeprefix('--')}") for name in names}
    given = {name: value for name, value in values.items() if value is not None}
    # The option is repeatable for `preflight`, but a restore has one server.
    if isinstance(servers := given.get("--server"), list):
        given["--server"] = servers[-1]
    for name, value in given.items():
        if name not in OPTIONS_BY_STEP[step]:
            steps = " or ".join(other for other in STEPS if name in OPTIONS_BY_STEP[other])
            raise pytest.UsageError(f"{name} belongs to restore {steps}, not to restore {step}")
        if not value:
            raise pytest.UsageError(f"{name}= is empty: is a variable unset?")
        if name in _STATEMENTS and not config.option.authorize:
            raise pytest.UsageError(f"{name} needs the name of who decides it: --authorize=NAME")
    return given


def _parse_statements(option: str, values: list[str]) -> dict[str, str]:
    """Return the reason for each name in values of the form `NAME: reason`."""
    statements = {}
    for value in values:
        name, _, reason = map(str.strip, clean_option_text(value, option).partition(":"))
        if not name or reason in {"", "REASON", "HOW"}:
            raise pytest.UsageError(f'{option}: expected "{name or "NAME"}: your own reason"')
        statements[name] = parse_masked_text(reason, option)
    return statements


def _parse_risk(step: str, text: str, cluster: Cluster) -> str:
    """Return `RISK` or `RISK FULL-NODE-NAME`, or raise `UsageError` if it cannot be accepted."""
    gate_ids = (entry.gate.id for entry in STEPS[step].list_gates() if entry.acceptable)
    choices = [*(gate_id.rpartition(".")[2] for gate_id in gate_ids), *RISKS_BY_STEP.get(step, ())]
    risk, _, node = text.partition(" ")
    if risk not in choices:
        raise pytest.UsageError(
            f"--accept: restore {step} cannot accept {quote_argument(text)}. "
            f"It can accept {', '.join(dict.fromkeys(choices))}."
        )
    if node and risk not in RISKS_OF_ONE_NODE:
        raise pytest.UsageError(f"--accept: {risk} is about the whole cluster, so name no node")
    return f"{risk} {_find_node(cluster, node.strip())}" if node else risk


def _find_node(cluster: Cluster, name: str) -> str:
    """Return the node's name in the inventory, or raise `UsageError`."""
    names = [node.name for node in cluster.nodes]
    if (expanded := expand_host_name(name, names)) not in names:
        message = f"{cluster.name} has no node {quote_argument(name)}. {suggest_names(name, names)}"
        raise pytest.UsageError(message.strip())
    return expanded


def _parse_path(value: str | None) -> Path | None:
    """Return an option's absolute path. The shell does not expand `~` after an equals sign."""
    return Path(os.path.expanduser(value)).absolute() if value else None  # noqa: PTH111


def _choose_server(request: RestoreRequest, cluster: Cluster) -> str:
    """Return the named server, or else that of `--ssh` or the only one, or "" if there is none."""
    absent = {*request.off, *request.destroyed}
    servers = [node.name for node in cluster.etcd_nodes if node.name not in absent]
    if request.keeps_data:
        if request.server and request.server not in servers:
            raise pytest.UsageError(f"--server: {request.server} is off, or does not run etcd")
        # Without the option, the databases decide.
        return request.server
    if request.server:
        return request.server if request.server in servers else ""
    if cluster.discovered and cluster.admin_host in servers:
        return cluster.admin_host
    return servers[0] if len(servers) == 1 else ""


def _require_consistent(request: RestoreRequest) -> None:
    """Raise `UsageError` if the options contradict each other, or a rollback's are invalid."""
    if request.keeps_data and (request.snapshot or request.is_rollback):
        raise pytest.UsageError("--keep-data cannot be combined with a snapshot or --rollback")
    if (request.version or request.installer) and not request.is_rollback:
        raise pytest.UsageError("--to and --installer need --rollback")
    if request.artifacts and not request.is_rollback:
        raise pytest.UsageError("--artifacts needs --rollback")
    if request.version:
        try:
            Rke2Version.parse(request.version)
        except ValueError:
            raise pytest.UsageError("--to: expected a version such as v1.36.3+rke2r1") from None
