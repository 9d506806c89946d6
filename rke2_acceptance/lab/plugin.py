"""The `--lab` option, which starts the embedded lab and applies phases as an operator would."""

import os
import sys
from contextlib import suppress
from itertools import compress
from pathlib import Path

import pytest

from rke2_acceptance.lab.child_process import LabProcess, LabProcessError
from rke2_acceptance.lab.restore_rehearsal import RestoreRehearsal
from rke2_acceptance.procedures.rolls.state import Roll

_LAB_PROCESS_KEY: pytest.StashKey[LabProcess] = pytest.StashKey()
_REHEARSAL_KEY: pytest.StashKey[RestoreRehearsal] = pytest.StashKey()
_USAGE_EXIT_CODE = 4


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Start the lab before other plugins read the inventory that it writes."""
    option = config.option
    if not getattr(option, "lab", False) or hasattr(config, "workerinput"):
        return
    listing_options = (
        "collectonly",
        "help",
        "version",
        "markers",
        "showfixtures",
        "show_fixtures_per_test",
    )
    if any(getattr(option, name, None) for name in listing_options):
        return
    arguments = [
        f"--reports={option.reports}",
        f"--rtt={option.lab_rtt or '0ms'}",
        *(f"--scenario={path}" for path in option.scenario),
    ]
    if option.lab_inventory is not None and option.lab_nodes is not None:
        raise pytest.UsageError("--lab-nodes cannot be combined with --lab-inventory")
    if option.lab_nodes is not None:
        arguments.append(f"--nodes={option.lab_nodes}")
    if option.lab_inventory:
        arguments.append(f"--lab-inventory={os.path.expanduser(option.lab_inventory)}")  # noqa: PTH111 it never raises
    try:
        if option.plan:
            # --plan connects to nothing, so it needs only the inventory.
            inventory = LabProcess.write_inventory_only(arguments)
        else:
            child = LabProcess.start(arguments)
            config.stash[_LAB_PROCESS_KEY] = child
            config.stash[_REHEARSAL_KEY] = RestoreRehearsal(child)
            config.stash[_REHEARSAL_KEY].resume_if_open()
            inventory = child.inventory
            option.lab_healthy_scenarios = list(compress(option.scenario, child.healthy_flags))
    except LabProcessError as error:
        pytest.exit(f"the lab did not start: {error}", returncode=_USAGE_EXIT_CODE)
    option.inventory = str(inventory)
    # A restore cannot print a download of the token, because the lab ends with this command.
    option.lab_token_file = inventory.with_name("saved-token")
    # Whatever `--ssh` or a kubeconfig names, these files lead to the lab and nowhere else.
    option.ssh_config = str(inventory.with_name("ssh_config"))
    if option.rke2_kubeconfig is not None or option.rke2_context is not None:
        option.rke2_kubeconfig = str(inventory.with_name("kubeconfig"))
        option.rke2_context = None


# pytest looks for implementations only under names that begin with `pytest_`; `specname` says
# which hook is meant.
@pytest.hookimpl(specname="rke2_phase_starting", optionalhook=True)
def pytest_rke2_phase_starting(config: pytest.Config, phase: str) -> str | None:
    """Apply the phase in the lab, as the operator would have done by now."""
    child = _get_lab_unless_restoring(config)
    return child.apply_phase(phase) if child else None


@pytest.hookimpl(specname="rke2_roll_step_starting", optionalhook=True)
def pytest_rke2_roll_step_starting(
    config: pytest.Config, step: str, roll: Roll, node: str | None
) -> None:
    """Take the snapshot or change the node in the lab, as the operator would have done by now."""
    if child := _get_lab_unless_restoring(config):
        is_authorized = bool(getattr(config.option, "authorize", None))
        child.start_roll_step(step, roll, node, authorized=is_authorized)


@pytest.hookimpl(specname="rke2_restore_step_starting", optionalhook=True)
def pytest_rke2_restore_step_starting(
    config: pytest.Config, directory: Path, snapshot: str | None, is_new: bool
) -> None:
    """Bring the new lab to where the printed commands have taken the previous ones."""
    if rehearsal := config.stash.get(_REHEARSAL_KEY, None):
        try:
            rehearsal.start_step(directory, snapshot, is_new=is_new)
        except LabProcessError as error:
            raise pytest.UsageError(str(error)) from None


@pytest.hookimpl(specname="rke2_restore_step_passed", optionalhook=True)
def pytest_rke2_restore_step_passed(config: pytest.Config, commands: list[str]) -> None:
    """Keep the printed commands for the lab's operator, who runs them before the next step."""
    if commands and (rehearsal := config.stash.get(_REHEARSAL_KEY, None)):
        rehearsal.add_action(commands)


def _get_lab_unless_restoring(config: pytest.Config) -> LabProcess | None:
    """Return the lab, unless a restore is open, during which its operator changes nothing else."""
    rehearsal = config.stash.get(_REHEARSAL_KEY, None)
    return None if rehearsal and rehearsal.is_open else config.stash.get(_LAB_PROCESS_KEY, None)


@pytest.hookimpl(trylast=True)
def pytest_unconfigure(config: pytest.Config) -> None:
    """Stop the lab after all other plugins have finished with it, and print its warnings."""
    if child := config.stash.get(_LAB_PROCESS_KEY, None):
        del config.stash[_LAB_PROCESS_KEY]
        with suppress(LabProcessError):
            config.stash[_REHEARSAL_KEY].close()
        sys.stderr.writelines(f"{warning}\n" for warning in child.stop())
