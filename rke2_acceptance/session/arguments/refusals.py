"""Switches that would weaken a check are refused before anything is contacted (exit 4)."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.gates import GATES
from rke2_acceptance.session.arguments.wording import read_names
from rke2_acceptance.session.order.attesting import parsed
from rke2_acceptance.session.order.selection import gate_ids

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator

_TESTINFRA = {
    "hosts": "--hosts",
    "connection": "--connection",
    "sudo": "--sudo",
    "sudo_user": "--sudo-user",
    "ssh_config": "--ssh-config",
    "ssh_extra_args": "--ssh-extra-args",
    "ssh_identity_file": "--ssh-identity-file",
    "ansible_inventory": "--ansible-inventory",
    "force_ansible": "--force-ansible",
    "nagios": "--nagios",
}
_WINDOW = re.compile(r"[1-9][0-9]*[smh]")
_PARTS = ("no:rke2_acceptance.", "no:fixtures.session.", "no:lab.plugin")
_NAMED = {
    "inventory": "--inventory",
    "reports": "--reports",
    "clear_latch": "--clear-latch",
    "release_lock": "--release-lock",
}


def refuse_switches(config: pytest.Config) -> None:
    """Refuse what the contract refuses when gates are selected.

    Raises:
        pytest.UsageError: names every refused switch and why.
    """
    refused = list(_refused(config))
    if refused:
        raise pytest.UsageError("refused when gates are selected:\n  " + "\n  ".join(refused))


def _refused(config: pytest.Config) -> Iterator[str]:
    option = config.option
    if getattr(option, "numprocesses", None) or getattr(option, "tx", None):
        yield "-n (xdist): gates are decided in the runbook's order, one after the other"
    if getattr(option, "dist", "no") != "no" and not getattr(option, "numprocesses", None):
        yield "--dist (xdist): gates are decided in the runbook's order, one after the other"
    if getattr(option, "reruns", None):
        yield "--reruns: a red gate is never retried blindly"
    if getattr(option, "ignore_unknown_dependency", False):
        yield "--ignore-unknown-dependency: a prerequisite nobody asked about is not satisfied"
    if getattr(option, "assertmode", "rewrite") == "plain":
        yield "--assert=plain: a red gate must say what was seen"
    if sys.flags.optimize:
        yield "python -O: it removes the assertions, and every gate would be green"
    if option.setuponly or option.setupplan:
        yield "--setup-only, --setup-plan: a gate that was not asked must not look green"
    if getattr(option, "runxfail", False):
        yield "--runxfail: no gate is expected to fail"
    yield from _taken_away(config)
    for name, switch in _TESTINFRA.items():
        if getattr(option, name, None):
            yield f"{switch}: hosts are reached as the inventory says, and only so"


def _taken_away(config: pytest.Config) -> Iterator[str]:
    """Plugins that `-p no:NAME` left out and a verdict depends on."""
    if not config.pluginmanager.hasplugin("dependency"):
        yield "-p no:dependency: the order of the gates depends on it"
    for part in config.option.plugins:
        if part.endswith("lab.plugin") and part.startswith(_PARTS):
            if config.option.lab:
                yield f"-p {part}: --lab would ask whatever cluster the inventory names"
        elif part.startswith(_PARTS):
            yield f"-p {part}: verdicts would be missing from the log or from the reports"
    for part in ("html", "metadata"):
        if not config.pluginmanager.hasplugin(part):
            yield f"-p no:{part}: every run leaves a report (--html=PATH puts it elsewhere)"


def refuse_senseless(config: pytest.Config) -> None:
    """Refuse what cannot be meant.

    Raises:
        pytest.UsageError: says what to do instead.
    """
    option = config.option
    for name, switch in _NAMED.items():
        given = getattr(option, name)
        if given is not None and not given.strip():
            raise pytest.UsageError(f"{switch}= names nothing: is a variable in it unset?")
    _refuse_contradictions(option)
    if bare := [gate.id for gate in GATES if gate.id in config.args]:
        raise pytest.UsageError(f"{bare[0]} is a gate and no file: --gate={','.join(bare)}")
    if option.scenario and not option.lab:
        raise pytest.UsageError("--scenario needs --lab")
    if (option.lab_rtt or option.lab_nodes is not None) and not option.lab:
        raise pytest.UsageError("--lab-rtt and --lab-nodes need --lab")
    if option.window and not _WINDOW.fullmatch(option.window):
        raise pytest.UsageError(f"--window={option.window}: expected a duration such as 45m")
    if option.authorize is not None and not option.authorize.strip():
        raise pytest.UsageError("--authorize needs the name of a human: --authorize=NAME")
    read_names(option)
    gate_ids(option.gate, "--gate")
    gate_ids(option.scope, "--scope")
    if (option.scope or option.window) and not option.authorize:
        raise pytest.UsageError("--scope and --window say what --authorize=NAME covers; name it")
    if parsed(option.attest) and not (option.operator or "").strip():
        raise pytest.UsageError("--attest needs the name of who states it: --operator=NAME")
    if option.authorize and not (
        option.markexpr or option.gate or option.scope or any("::" in arg for arg in config.args)
    ):
        raise pytest.UsageError(
            "--authorize names a human for named drills: select them with -m, --gate, a node id "
            "or --scope"
        )


def _refuse_contradictions(option: argparse.Namespace) -> None:
    """What contacts hosts cannot be meant together with what promises to contact none."""
    latch = [_NAMED[name] for name in ("clear_latch", "release_lock") if getattr(option, name)]
    acts = ["--ping"] * bool(option.ping) + latch
    quiet = ["--plan"] * bool(option.plan) + ["--collect-only"] * bool(option.collectonly)
    if acts and option.attest:
        raise pytest.UsageError(
            f"{' and '.join(acts)} run no gate, so nothing would record what --attest states; "
            "state it by itself"
        )
    if (acts and quiet) or (option.ping and latch):
        raise pytest.UsageError(f"{' and '.join([*acts, *quiet])} do different things: choose one")
