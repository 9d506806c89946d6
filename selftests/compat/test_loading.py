"""Only the import hook and its index load until an old name is used, and any old name is enough."""

import subprocess
import sys
from importlib import import_module

import pytest

from rke2_acceptance.compat import MOVED_PACKAGES
from selftests.project.tree import ROOT, modules
from selftests.session.suite import environment

pytestmark = pytest.mark.thorough


ALWAYS_LOADED = {
    "rke2_acceptance.compat",
    "rke2_acceptance.compat.importer",
    "rke2_acceptance.compat.index",
}
LIST_MODULES_AT_EXIT = """
import atexit, sys
atexit.register(lambda: print("\\nmodules:", *sys.modules))
"""
RUN_COMMAND = "from rke2_acceptance.cli import main; sys.exit(main())"
RUN_PYTEST = "import pytest; sys.exit(pytest.main())"
IMPORT_EVERYTHING = """
import importlib
from selftests.project.tree import modules
for name in modules():
    if name.startswith("rke2_acceptance.") and not name.startswith("rke2_acceptance.compat"):
        importlib.import_module(name)
"""
CURRENT_CHECK = """
from rke2_acceptance import api

def test_nodes(health, cluster, nodes):
    assert nodes.via_kubectl().find_node(cluster.first_control_plane.name)
    assert api.Finding("observed", expected="expected").expected == "expected"
"""
# When the command runs from a wheel, pytest's own hook imports the first modules of the plugin.
BYPASS_THE_HOOK = """
import pytest, rke2_acceptance
del sys.meta_path[0]
from rke2_acceptance.cluster.queries.findings import Finding
pytest.main(["--markers"])
assert Finding("observed", right="expected").expected == "expected"
"""
OLD_USES = {
    "module": "from rke2_acceptance.asking.answers import Unknown; assert Unknown is api.Unknown",
    "module of 0.1": "from fixtures.core.inventory import Node; assert Node is api.Node",
    "name": "from rke2_acceptance.inventory.verdicts import Undecided",
    "attribute": "assert api.NoUndo('reason', after='').why == 'reason'",
    "class attribute": "assert api.StepMode.APART is api.StepMode.BACKGROUND",
    "keyword": "assert api.NoUndo(why='reason', after='').reason == 'reason'",
    "override": "assert type('Own', (api.Drill,), {'proof': print}).confirm_fault is print",
}


def list_loaded_modules(code, *arguments, cwd=ROOT):
    """Run the code in a new interpreter, and return the modules of `compat` that it loaded."""
    process = subprocess.run(
        [sys.executable, "-c", LIST_MODULES_AT_EXIT + code, *arguments],
        cwd=cwd,
        env=environment(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=900,
        check=False,
    )
    output, _, loaded = process.stdout.rpartition("\nmodules:")
    assert process.returncode == 0, output + process.stderr
    return {name for name in loaded.split() if name.startswith("rke2_acceptance.compat")}


@pytest.mark.parametrize(
    "arguments",
    [
        pytest.param([RUN_COMMAND, "--help"], id="help"),
        pytest.param([RUN_PYTEST, "--collect-only", "-q", "tests"], id="collection"),
        pytest.param([IMPORT_EVERYTHING], id="every module"),
    ],
)
def test_starting_loads_only_the_hook(arguments):
    assert list_loaded_modules(*arguments) == ALWAYS_LOADED


@pytest.mark.parametrize(
    "commands",
    [
        pytest.param(["run 0 B --attest=0.3=reviewed --operator=Ana"], id="gates"),
        pytest.param(["health"], id="health"),
        pytest.param(["test_current.py"], id="custom check"),
        pytest.param(
            ["upgrade before --to=v1.36.4+rke2r1", "upgrade watch"],
            id="roll",
            marks=pytest.mark.extended,
        ),
    ],
)
def test_a_run_loads_only_the_hook(commands, tmp_path):
    (tmp_path / "test_current.py").write_text(CURRENT_CHECK)
    for command in commands:
        loaded = list_loaded_modules(RUN_COMMAND, *command.split(), "--lab", cwd=tmp_path)
        assert loaded == ALWAYS_LOADED, command


@pytest.mark.parametrize("use", OLD_USES)
def test_a_single_old_name_is_enough(use):
    loaded = list_loaded_modules(f"from rke2_acceptance import api; {OLD_USES[use]}")
    assert "rke2_acceptance.compat.aliases" in loaded


@pytest.mark.parametrize(
    "check",
    [
        "def test_method(nodes): assert nodes.registered().nodes",
        "def test_attribute(cluster): assert cluster.accepted == cluster.waivers",
        "def test_fixture(vitals, node_heartbeat): assert vitals is node_heartbeat",
        "def test_keyword(wait): assert wait(lambda: 1, bool, within=1, every=1, what='it is 1')",
    ],
    ids=lambda check: check[len("def test_") : check.index("(")],
)
def test_a_single_old_name_is_enough_in_a_custom_check(check, tmp_path):
    (tmp_path / "test_old.py").write_text(check)
    loaded = list_loaded_modules(RUN_COMMAND, "test_old.py", "--lab", cwd=tmp_path)
    assert ("rke2_acceptance.compat.aliases" in loaded) == ("test_fixture" not in check)


def test_a_module_that_bypassed_the_hook_gets_its_old_names_when_pytest_starts(tmp_path):
    assert "rke2_acceptance.compat.aliases" in list_loaded_modules(BYPASS_THE_HOOK, cwd=tmp_path)


def test_a_moved_submodule_has_its_old_names_even_if_its_successor_is_already_imported():
    code = (
        "import rke2_acceptance.components.cilium.hubble\n"
        "from rke2_acceptance.subjects.cilium.traffic import hubble\n"
        "hubble.summed"
    )
    assert "rke2_acceptance.compat.aliases" in list_loaded_modules(code)


def test_every_module_of_a_moved_package_is_the_same_object_under_its_old_path():
    moves = [
        (f"rke2_acceptance.{old}{module.removeprefix(f'rke2_acceptance.{new}')}", module)
        for old, new in MOVED_PACKAGES.items()
        for module in modules()
        if f"{module}.".startswith(f"rke2_acceptance.{new}.")
    ]
    assert len(moves) > 400
    code = (
        "from importlib import import_module\n"
        f"for old, new in {moves!r}:\n"
        "    assert import_module(old) is import_module(new), old\n"
        "    assert import_module(old).__spec__.name == new, old\n"
    )
    assert "rke2_acceptance.compat.aliases" in list_loaded_modules(code)


def test_a_moved_module_runs_as_a_script_under_its_old_path():
    code = (
        "import runpy\n"
        "names = runpy.run_module('rke2_acceptance.workstation.installation')\n"
        "assert names['PACKAGE_DIR'].name == 'rke2_acceptance'\n"
    )
    assert "rke2_acceptance.compat.aliases" in list_loaded_modules(code)


def test_a_moved_package_has_no_other_modules():
    with pytest.raises(ModuleNotFoundError, match=r"'rke2_acceptance\.health\.nonesuch'"):
        import_module("rke2_acceptance.health.nonesuch")
