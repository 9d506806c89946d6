"""`--lab`: starts the embedded lab for a run and plays the operator who applies the phases."""

import pytest

from rke2_acceptance.lab.child_process import LabProcess

_LAB_PROCESS_KEY: pytest.StashKey[LabProcess] = pytest.StashKey()
_USAGE_EXIT_CODE = 4


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Start the lab before anyone reads the inventory it writes."""
    option = config.option
    if not getattr(option, "lab", False) or hasattr(config, "workerinput"):
        return
    lists = ("collectonly", "help", "version", "markers", "showfixtures", "show_fixtures_per_test")
    if any(getattr(option, each, None) for each in lists):
        return
    from rke2_acceptance.lab.child_process import LabProcess, LabProcessError  # noqa: PLC0415

    arguments = [
        f"--reports={option.reports}",
        f"--nodes={6 if option.lab_nodes is None else option.lab_nodes}",
        f"--rtt={option.lab_rtt or '0ms'}",
        *(f"--scenario={path}" for path in option.scenario),
    ]
    try:
        if option.plan:
            # A plan contacts nothing: the inventory alone says which hosts there would be.
            option.inventory = str(LabProcess.write_inventory_only(arguments))
            return
        child = LabProcess.start(arguments)
    except LabProcessError as error:
        pytest.exit(f"the lab did not start: {error}", returncode=_USAGE_EXIT_CODE)
    config.stash[_LAB_PROCESS_KEY] = child
    option.inventory = str(child.inventory)


# pytest looks for implementations only under names that begin with `pytest_`; `specname` says
# which hook is meant.
@pytest.hookimpl(specname="rke2_phase_starting", optionalhook=True)
def pytest_rke2_phase_starting(config: pytest.Config, phase: str) -> None:
    """Apply the phase in the lab, as the operator would have done by now."""
    if child := config.stash.get(_LAB_PROCESS_KEY, None):
        child.apply_phase(phase)


@pytest.hookimpl(trylast=True)
def pytest_unconfigure(config: pytest.Config) -> None:
    """End the lab after everything that may still ask it."""
    if child := config.stash.get(_LAB_PROCESS_KEY, None):
        del config.stash[_LAB_PROCESS_KEY]
        child.stop()
