"""What would weaken a check, or cannot be meant, is refused before any contact (exit 4)."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.gates import GATES
from rke2_acceptance.session.arguments import choice
from rke2_acceptance.session.arguments.wording import gate_ids, read_names, switch_of
from rke2_acceptance.session.order.attesting import parsed

if TYPE_CHECKING:
    from collections.abc import Iterator

_TESTINFRA = ("ssh_config", "ssh_extra_args", "ssh_identity_file", "force_ansible", "nagios")
_FOR_CUSTOM_CHECKS = ("hosts", "connection", "sudo", "sudo_user", "ansible_inventory")
_PARTS = ("no:rke2_acceptance.", "no:fixtures.session.", "no:lab.plugin")


def refuse(config: pytest.Config) -> None:
    """Refuse the first thing that cannot be meant; else all that weakens a check, at once."""
    for check in (_contradictions, _incomplete):
        for mistake in check(config):
            raise pytest.UsageError(mistake)
    if not choice.only_lists(config) and (refused := list(_weakening(config))):
        raise pytest.UsageError("\n  ".join(["gates do not run with these options:", *refused]))


def _weakening(config: pytest.Config) -> Iterator[str]:
    given, has = vars(config.option).get, config.pluginmanager.hasplugin
    if given("numprocesses") or given("tx") or given("dist", "no") != "no":
        yield "-n (xdist), --dist: gates run one after the other, in the runbook's order"
    rules = {
        "--reruns: a red gate is never retried blindly": given("reruns"),
        "--ignore-unknown-dependency: gates could run early": given("ignore_unknown_dependency"),
        "--assert=plain: a red gate must say what was seen": given("assertmode") == "plain",
        "python -O: without assertions every gate is green": sys.flags.optimize,
        "--setup-only, --setup-plan: they ask no gate": given("setuponly") or given("setupplan"),
        "--runxfail: no gate is expected to fail": given("runxfail"),
        "-p no:dependency: the order of the gates depends on it": not has("dependency"),
        "-p no:html: every run leaves a report; --html=PATH moves it": not has("html"),
        "-p no:metadata: the report needs it": not has("metadata"),
    }
    yield from filter(rules.get, rules)
    for part in (each for each in config.option.plugins if each.startswith(_PARTS)):
        if not part.endswith("lab.plugin"):
            yield f"-p {part}: log or report would lose verdicts"
        elif given("lab"):
            yield f"-p {part}: --lab would ask the real cluster"
    for name in filter(given, _TESTINFRA):
        yield f"{switch_of(name)}: only the inventory says how hosts are reached"
    if not choice.runs_custom_checks(config):
        for name in filter(given, _FOR_CUSTOM_CHECKS):
            yield f"{switch_of(name)}: it applies to custom checks; for gates the inventory decides"


def _contradictions(config: pytest.Config) -> Iterator[str]:
    option = config.option
    for name in ("inventory", "reports", "clear_latch", "release_lock"):
        if (given := getattr(option, name)) is not None and not given.strip():
            yield f"{switch_of(name)}= names nothing: is a variable unset?"
    acts = list(map(switch_of, choice.commands(config)))
    quiet = ["--plan"] * option.plan + ["--collect-only"] * option.collectonly
    if acts and option.attest:
        yield f"{acts[0]} records no statement: give --attest in a run of its own"
    if (acts and quiet) or (option.ping and len(acts) > 1):
        yield f"{' and '.join(acts + quiet)} do different things: choose one"
    if bare := [gate.id for gate in GATES if gate.id in config.args]:
        yield f"{bare[0]} is a gate, not a file. Type: --gate={','.join(bare)}"


def _incomplete(config: pytest.Config) -> Iterator[str]:
    option = config.option
    if option.scenario and not option.lab:
        yield "--scenario needs --lab"
    if (option.lab_rtt or option.lab_nodes is not None) and not option.lab:
        yield "--lab-rtt and --lab-nodes need --lab"
    if option.window and not re.fullmatch(r"[1-9][0-9]*[smh]", option.window):
        yield f"--window={option.window}: expected a duration such as 45m"
    if option.authorize is not None and not option.authorize.strip():
        yield "--authorize needs the name of a human: --authorize=NAME"
    read_names(option)
    named = gate_ids(option.gate, "--gate") + gate_ids(option.scope, "--scope")
    if (option.scope or option.window) and not option.authorize:
        yield "--scope and --window need --authorize=NAME"
    if parsed(option.attest) and not option.operator:
        yield "--attest needs your name: --operator=NAME"
    if option.authorize and not (named or option.markexpr or "::" in " ".join(config.args)):
        yield "--authorize names no drills: select them with -m, --gate, a node id or --scope"
