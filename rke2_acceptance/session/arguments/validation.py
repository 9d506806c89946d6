"""What would weaken a check, or cannot be meant, is refused before any contact (exit 4)."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.gates import GATES
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.parsing import (
    format_option_name,
    normalize_name_options,
    parse_gate_ids,
)
from rke2_acceptance.session.order.attesting import parse_attest_options

if TYPE_CHECKING:
    from collections.abc import Iterator

_UNSUPPORTED_TESTINFRA_OPTIONS = (
    "ssh_config",
    "ssh_extra_args",
    "ssh_identity_file",
    "force_ansible",
    "nagios",
)
_CUSTOM_CHECK_OPTIONS = ("hosts", "connection", "sudo", "sudo_user", "ansible_inventory")
_DISABLED_PLUGIN_PREFIXES = ("no:rke2_acceptance.", "no:fixtures.session.", "no:lab.plugin")


def require_valid_options(config: pytest.Config) -> None:
    """Refuse the first thing that cannot be meant; else all that weakens a check, at once."""
    for check in (_check_options_consistent, _check_options_complete):
        for mistake in check(config):
            raise pytest.UsageError(mistake)
    if not invocation.is_listing_only(config) and (refused := list(_check_options_safe(config))):
        raise pytest.UsageError("\n  ".join(["gates do not run with these options:", *refused]))


def _check_options_safe(config: pytest.Config) -> Iterator[str]:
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
    for part in (
        each for each in config.option.plugins if each.startswith(_DISABLED_PLUGIN_PREFIXES)
    ):
        if not part.endswith("lab.plugin"):
            yield f"-p {part}: log or report would lose verdicts"
        elif given("lab"):
            yield f"-p {part}: --lab would ask the real cluster"
    for name in filter(given, _UNSUPPORTED_TESTINFRA_OPTIONS):
        yield f"{format_option_name(name)}: only the inventory says how hosts are reached"
    if not invocation.runs_custom_checks(config):
        for name in filter(given, _CUSTOM_CHECK_OPTIONS):
            yield (
                f"{format_option_name(name)}: it applies to custom checks; for gates the "
                f"inventory decides"
            )


def _check_options_consistent(config: pytest.Config) -> Iterator[str]:
    option = config.option
    for name in ("inventory", "reports", "clear_latch", "release_lock"):
        if (given := getattr(option, name)) is not None and not given.strip():
            yield f"{format_option_name(name)}= names nothing: is a variable unset?"
    acts = list(map(format_option_name, invocation.list_command_options(config)))
    quiet = ["--plan"] * option.plan + ["--collect-only"] * option.collectonly
    if acts and option.attest:
        yield f"{acts[0]} records no statement: give --attest in a run of its own"
    if (acts and quiet) or (option.ping and len(acts) > 1):
        yield f"{' and '.join(acts + quiet)} do different things: choose one"
    if bare := [gate.id for gate in GATES if gate.id in config.args]:
        yield f"{bare[0]} is a gate, not a file. Type: --gate={','.join(bare)}"


def _check_options_complete(config: pytest.Config) -> Iterator[str]:
    option = config.option
    if option.scenario and not option.lab:
        yield "--scenario needs --lab"
    if (option.lab_rtt or option.lab_nodes is not None) and not option.lab:
        yield "--lab-rtt and --lab-nodes need --lab"
    if option.window and not re.fullmatch(r"[1-9][0-9]*[smh]", option.window):
        yield f"--window={option.window}: expected a duration such as 45m"
    if option.authorize is not None and not option.authorize.strip():
        yield "--authorize needs the name of a human: --authorize=NAME"
    normalize_name_options(option)
    named = parse_gate_ids(option.gate, "--gate") + parse_gate_ids(option.scope, "--scope")
    if (option.scope or option.window) and not option.authorize:
        yield "--scope and --window need --authorize=NAME"
    if parse_attest_options(option.attest) and not option.operator:
        yield "--attest needs your name: --operator=NAME"
    if option.authorize and not (named or option.markexpr or "::" in " ".join(config.args)):
        yield "--authorize names no drills: select them with -m, --gate, a node id or --scope"
