"""The `--lab` option, which starts the embedded lab and applies phases as an operator would."""

import pytest

from rke2_acceptance.lab.child_process import LabProcess

_LAB_PROCESS_KEY: pytest.StashKey[LabProcess] = pytest.StashKey()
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
    from rke2_acceptance.lab.child_process import LabProcess, LabProcessError  # noqa: PLC0415

    arguments = [
        f"--reports={option.reports}",
        f"--nodes={6 if option.lab_nodes is None else option.lab_nodes}",
        f"--rtt={option.lab_rtt or '0ms'}",
        *(f"--scenario={path}" for path in option.scenario),
    ]
    try:
        if option.plan:
            # --plan connects to nothing, so it needs only the inventory.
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
    """Stop the lab after all other plugins have finished with it."""
    if child := config.stash.get(_LAB_PROCESS_KEY, None):
        del config.stash[_LAB_PROCESS_KEY]
        child.stop()
