"""Finds typed options that the run would ignore, so that it would answer another question.

A default from `addopts` or the environment is meant only for the runs that take it. The options of
health and of rolls are refused where they are read.
"""

from collections.abc import Iterable, Iterator
from typing import Final

lazy import pytest

from rke2_acceptance.procedures.model.run_kinds import RUN_KINDS, list_selected_kinds
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.options import HEALTH_OPTIONS, add_prefixes
from rke2_acceptance.session.arguments.parsing import format_option_name
from rke2_acceptance.session.restore.options import RESTORE_OPTIONS

_COMMANDS_BY_OPTION: Final = dict.fromkeys(RESTORE_OPTIONS, ("restore",)) | {
    "--server": ("restore", "preflight"),
    "--backup-file": ("backup",),
}
_GATE_OPTIONS: Final = ("--authorize", "--scope", "--window", "--with-prerequisites")
_COMMANDS_WITHOUT_TESTS: Final = ("ping", "clear_latch", "release_lock", "write_inventory")


def check_no_ignored_options(config: pytest.Config) -> Iterator[str]:
    """Yield a message for each typed option that has no effect on this run."""
    yield from _check_target_options(config)
    yield from _check_options_of_other_kinds(config)
    yield from _check_options_of_gates(config)
    yield from _check_options_of_tests(config)


def _check_target_options(config: pytest.Config) -> Iterator[str]:
    """Yield a message for each option that names a cluster or a way to it that is not used."""
    # A discovered cluster may take its settings from an inventory, which is checked when read.
    if config.option.lab and not invocation.discovers_cluster(config):
        for _ in _list_typed(config, ["--inventory"]):
            yield (
                "--lab and --inventory both name a cluster: choose one. "
                "To simulate that cluster, pass --lab-inventory=FILE instead of --inventory."
            )
    for name in _list_typed(config, ["--ssh-config"]):
        if invocation.is_api_only(config):
            yield f"{name} is for SSH, which a run with a kubeconfig does not use"
        elif config.option.lab:
            yield f"--lab has an SSH configuration of its own: leave out {name}"


def _check_options_of_other_kinds(config: pytest.Config) -> Iterator[str]:
    """Yield a message for each option of a restore, a backup or a preflight in any other run."""
    kinds = {kind.name for kind in list_selected_kinds(config.option.markexpr)}
    for name in _list_typed(config, _COMMANDS_BY_OPTION):
        commands = _COMMANDS_BY_OPTION[name]
        if kinds.isdisjoint(commands):
            message = f"{name} applies only to {' and '.join(f'`{word}`' for word in commands)}"
            if (name, kinds) == ("--snapshot", {"backup"}):
                message += ". Name the snapshot as in `backup verify FILE`."
            yield message


def _check_options_of_gates(config: pytest.Config) -> Iterator[str]:
    """Yield a message for each option of gates and drills in a run that can have neither."""
    marker = config.option.markexpr.strip()
    kind = next((kind for kind in RUN_KINDS if marker in kind.markers), None)
    if not (kind or marker == "health") or invocation.list_custom_paths(config):
        return
    taken = ("--authorize", "--window") if kind and "--authorize" in kind.options else ()
    for name in _list_typed(config, _GATE_OPTIONS):
        if name not in taken:
            yield f"{name} is for gates and drills, and `{marker.replace('_', ' ')}` has none"


def _check_options_of_tests(config: pytest.Config) -> Iterator[str]:
    """Yield a message for each option that selects or reports tests in a run that has none."""
    command = next(filter(config.getoption, _COMMANDS_WITHOUT_TESTS), None)
    if command is None:
        return
    short_names = (str(word)[:2] for word in config.invocation_params.args)
    names = [name for name in short_names if name in {"-m", "-k"}]
    names += _list_typed(config, ["--gate", "--forget", *_GATE_OPTIONS, *HEALTH_OPTIONS])
    names += ["--json"] * invocation.is_typed(config, "--json")
    for name in names:
        yield f"{format_option_name(command)} runs no gate or check: leave out {name}"


def _list_typed(config: pytest.Config, names: Iterable[str]) -> list[str]:
    """Return the options that are on the command line, unless the user's code has claimed them."""
    return [
        name
        for name in names
        if invocation.is_typed(config, name)
        and config.getoption(add_prefixes([name])[0], None) is not None
    ]
