"""Runs of a user's own gates, started from the user's own repository."""

import shutil
import signal

import pytest

from selftests.session.suite import suite

pytestmark = pytest.mark.thorough

CHECKS = '''
    class TestArray:
        @gate("array.1", on="server")
        def test_hosts(self, host, node, expected):
            """<script>Each</script> host has its {name}."""
            assert host.check_output("hostname") == node.name
            assert expected

    @gate("array.2")
    def test_signed_off(statement): pass

    @gate("array.3")
    def test_returns_false(): return False

    @pytest.mark.skip
    @gate("array.4")
    def test_skipped(): pass

    @gate("array.5")
    def test_without_a_body(): ...

    def ignore_result(test):
        def test_wrapper(): test()
        return test_wrapper

    @gate("array.6")
    @ignore_result
    def test_generator(): yield
'''
DRILL = """
    @pytest.mark.destructive
    @gate("shop.1", on="server")
    def test_drill(node):
        open(f"ran-{node.name}", "w").close()
        if node.name == os.environ.get("KILL"):
            os.kill(os.getpid(), 9)
        assert node.name != os.environ.get("FAIL")
"""
CONFTEST = """
    phase("array", "<script>The array</script>")
    phase("shop", "The shop", after="array")

    @pytest.fixture
    def expected(): return True
"""


def test_a_runbook_is_planned_run_edited_and_adopted(repository):
    repository.write(CONFTEST, "conftest.py")
    repository.write(CHECKS, "array/test_gates.py")
    repository.write(DRILL, "shop/test_gates.py")
    assert "what its own code changes is not listed" in repository.run("--gate=shop.1", "--plan")

    repository.run("-m", "gate_shop", "--authorize=Ana", status=1)
    found = repository.verdicts
    assert (found["array.1[server-3]"], found["shop.1[server-1]"]) == ("PASS", "BLOCKED")
    assert [found[f"array.{number}"] for number in range(2, 7)] == ["UNKNOWN"] * 5

    repository.write(CHECKS.partition('@gate("array.3")')[0], "array/test_gates.py")
    sign_off = ("--attest=array.2=ticket 12", "--operator=Ana")
    output = repository.run("runbook/array/test_gates.py", "-k", "signed", *sign_off)
    assert "array.3 was removed" in output
    removed = [line["gate"] for line in repository.lines if line["kind"] == "deviation"]
    assert removed == ["array.3", "array.4", "array.5", "array.6"]

    repository.run("adopt", "shop", "--by=Ana", "--record=ticket 13", is_command=True)
    assert repository.verdicts["shop.1[server-3]"] == "ATTESTED"
    assert not list(repository.path.glob("ran-*"))
    for page in repository.log_directory.glob("*.html"):
        assert "<script>Each" not in page.read_text()
        assert "<script>The" not in page.read_text()


def test_a_drill_is_due_until_it_has_passed_and_again_after_a_kill(repository):
    repository.write(f"    phase('shop', 'The shop'){DRILL}")
    authorized = ("-m", "gate_shop", "--authorize=Ana")
    repository.run(*authorized, status=1, FAIL="server-2")
    assert list(repository.verdicts.values()) == ["PASS", "FAIL", "BLOCKED"]
    first_run = len(repository.lines)
    repository.write(f"    phase('shop', 'The shop'){DRILL}".replace('"FAIL"', '"NEVER"'))
    assert "the code of shop.1 was changed between its FAIL" in repository.run(*authorized)
    repeat = repository.lines[first_run:]
    hosts = [line["node"] for line in repeat if line["kind"] == "gate"]
    assert hosts == ["server-2", "server-1", "server-3"]
    assert [line["gate"] for line in repeat if line["kind"] == "deviation"] == ["shop.1"]
    assert "--gate=shop.1 --authorize" in repository.run("-m", "gate_shop", status=1)

    repository.run(*authorized, status=-signal.SIGKILL, KILL="server-2")
    shutil.move("runbook", "elsewhere")
    assert "was not finished" in repository.run("status", is_command=True)
    assert "check yourself" not in repository.run("-m", "gate_c", "--plan", status=4)
    output = repository.run("-m", "gate_c", status=4)
    assert "cannot be read" in output
    assert "check yourself what shop.1 may have left" in output
    repository.run("health", "H1", is_command=True)
    shutil.move("elsewhere", "runbook")
    assert "UNDO NOT CONFIRMED" in repository.run("-m", "gate_shop", status=1)
    assert repository.verdicts["shop.1[server-2]"] == "UNAUTHORIZED"


DRILLS = """
    pytestmark = pytest.mark.drill

    @pytest.mark.skip
    @gate("C.9")
    def test_skipped(): open("ran", "w").close()

    @gate("C.10")
    def test_without_a_body(): return

    @pytest.fixture
    def array():
        yield
        raise OSError("no array")

    @gate("C.11")
    def test_fails_in_teardown(array): assert True

    @gate("C.12")
    def test_next(): open("ran", "w").close()
"""


def test_a_drill_that_started_and_did_not_pass_is_named_and_blocks_the_next(repository):
    repository.write(DRILLS)
    # In a phase of the runbook, any gate that is UNKNOWN blocks the later drills of its run.
    for gates in ("C.9", "C.10", "C.11,C.12"):
        output = repository.run(f"--gate={gates}", "--authorize=Ana", status=1)
    assert "OSError: no array" in output
    assert list(repository.verdicts.values()) == ["UNKNOWN", "UNKNOWN", "UNKNOWN", "BLOCKED"]
    assert "the drill C.11 has started and has not passed" in output
    assert not (repository.path / "ran").exists()


DENIED_UNDO = """
    pytestmark = pytest.mark.drill
    phase("shop", "Shop")

    @pytest.fixture
    def undo(get_host):
        yield
        get_host("server-1").run("touch /etc/repaired")

    @gate("shop.1")
    def test_first(undo): assert undo is None

    @gate("shop.2")
    def test_second(undo): assert undo is None
"""


def test_a_drill_whose_undo_is_denied_in_its_teardown_blocks_the_next(repository):
    repository.write(DENIED_UNDO)
    output = repository.run("-m", "gate_shop", "--authorize=Ana", status=1)
    assert repository.verdicts == {"shop.1": "UNKNOWN", "shop.2": "BLOCKED"}
    assert "permission denied" in output
    assert "UNDO NOT CONFIRMED" in output


def test_a_failed_gate_that_was_deleted_blocks_until_it_is_retired(repository):
    kept = (
        "phase('x', 'X'); phase('y', 'Y', after='x')\n@gate('y.1')\ndef test_next(): assert True\n"
    )
    repository.write(kept + "@gate('x.1')\ndef test_array(): assert False")
    repository.run("-m", "gate_x", status=1)

    repository.write(kept)
    assert "was FAIL when its test was removed" in repository.run("-m", "gate_y", status=1)

    repository.write(kept + "@gate('x.1')\ndef test_retired(statement): pass")
    repository.run("-m", "gate_x or gate_y", "--attest=x.1=the array is gone", "--operator=Ana")


GATE = "@gate('C.9')\ndef test({}): pass\n"
FIXTURE = "@pytest.fixture\ndef own({}): pass\n" + GATE.format("own")
UNUSABLE = {
    "cannot be imported": "import no_such_module\n" + GATE.format(""),
    "did not collect": "pytest.importorskip('no_such_module')\n" + GATE.format(""),
    "is not a gate of this cluster": "def test(): pass\ngate('C.9')(test)",
    "is parametrized": "@pytest.mark.parametrize('n', [1, 2])\n" + GATE.format("n"),
    "is marked xfail": "@pytest.mark.xfail\n" + GATE.format(""),
    "did you mean 'drill'": "@pytest.mark.dril\n" + GATE.format(""),
    "as a drill indirectly": "@getattr(pytest.mark, 'drill')\n" + GATE.format(""),
    "`nodes` marker": "@pytest.mark.nodes('server')\n" + GATE.format("host"),
    "`dependency` marker": "@pytest.mark.dependency(depends=['a'])\n" + GATE.format(""),
    "runs on hosts": "@gate('C.9', on='server')\ndef test(): pass",
    "a host through a fixture": FIXTURE.format("host"),
    "`statement` only as": FIXTURE.format("statement"),
    "takes `drill_context`": GATE.format("drill_context"),
    "unittest": "import unittest\nclass T(unittest.TestCase):\n @gate('C.9')\n def test(_): pass",
}


@pytest.mark.parametrize("message", UNUSABLE)
def test_a_gate_that_would_not_run_as_it_reads_is_refused(repository, message):
    repository.write("\n" + UNUSABLE[message])
    selection = "-mgate_c" if "not a gate" in message else "--gate=C.9"
    output = repository.run(selection, "--collect-only", status=4)
    assert "ERROR: runbook/test_a.py" in output
    assert message in output.partition("ERROR")[2]


def test_the_lab_says_that_it_ignores_the_inventory_with_the_gates(repository):
    repository.write(GATE.format(""))
    options = ("--lab", "--inventory=cluster.yaml", "--plan")
    ended = suite(*options, cwd=repository.path)
    assert ended.status == 4
    assert "pass --lab-inventory=FILE" in " ".join(ended.text.split())


def test_a_misspelt_phase_is_refused(repository):
    repository.write("phase('shop', 'The shop')")
    assert "gate_shop" in repository.run("-m", "gate_c or gate_shpo", "--collect-only", status=4)


def test_a_drill_does_not_run_as_a_plain_test_without_a_cluster(repository):
    repository.write("@pytest.mark.drill\n" + GATE.format(""))
    ended = suite(cwd=repository.path)
    assert (ended.status, "no target" in ended.text) == (4, True), ended.text


def test_a_drill_is_planned_although_only_a_type_checker_resolves_its_annotations(repository):
    repository.write("""
        from rke2_acceptance.api import CommandDrill, run_drill
        phase("shop", "The shop")

        @pytest.mark.drill
        @gate("shop.1")
        def test_drill(cluster: Unimported, drill_context, watch):
            commands = {"fault_command": "touch /run/a", "undo_command": "rm -f /run/a"}
            drill = CommandDrill(drill_context, cluster.nodes[-1], probe="true", **commands)
            run_drill(drill, watch)
    """)
    assert "touch /run/a" in repository.run("--gate=shop.1", "--plan")
