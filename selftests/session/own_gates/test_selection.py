"""The way in which a drill is selected never changes what protects it."""

import pytest

pytestmark = pytest.mark.thorough

DRILL = """
phase("shop", "The shop")

@gate("shop.2", on="server")
def test_neighbour(node): assert node.name

@pytest.mark.drill
@gate("shop.3", on="server", after=["shop.1", "shop.2"])
def test_drill(node): assert node.name
"""
SAFETY_GATE = """
@gate("shop.1")
def test_no_backup(backup): assert not backup
"""
FIXTURE = """
@pytest.fixture
def backup(): return os.environ.get("BACKUP")
"""
CUSTOM_DRILL = """
import pytest

@pytest.mark.drill
@pytest.mark.dependency(depends=["C.2"], scope="session")
def test_drill(cluster): assert cluster.nodes
"""
BY_PATH = ("runbook/test_a.py::test_drill", "--authorize=Ana")


@pytest.fixture(autouse=True)
def _runbook(repository):
    repository.write(DRILL)
    repository.write(SAFETY_GATE, "safety/test_b.py")
    repository.write(FIXTURE, "safety/conftest.py")


def test_a_drill_that_is_selected_by_path_does_not_trust_an_earlier_pass(repository):
    output = repository.run(*BY_PATH, "--deselect=shop.1,shop.3[server-2],shop.3[server-3]")
    assert list(repository.verdicts.values()) == ["PASS"] * 5
    assert "GREEN" in output
    assert "PHASE SHOP" not in output

    repository.run(*BY_PATH, status=1, BACKUP="running")
    assert repository.verdicts["shop.1"] == "FAIL"
    assert repository.verdicts["shop.3[server-1]"] == "BLOCKED"


def test_a_drill_is_refused_if_its_safety_gate_cannot_be_imported(repository):
    repository.write(f"import no_such_module{SAFETY_GATE}", "safety/test_b.py")
    assert "shop.1, whose test cannot be collected" in repository.run(*BY_PATH, status=4)


def test_a_misspelt_id_in_deselect_starts_no_drill(repository):
    output = repository.run(*BY_PATH, "--deselect=shop3", status=4)
    assert "--deselect: there is no gate shop3" in output


def test_a_drill_that_is_a_custom_check_has_its_gates_checked_too(repository):
    (repository.path / "test_custom.py").write_text(CUSTOM_DRILL)
    repository.run("test_custom.py::test_drill", "--authorize=Ana")
    assert repository.verdicts["C.2"] == "PASS"
