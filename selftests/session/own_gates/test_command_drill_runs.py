"""Whole runs of a user's drills, for each way in which their alarm is raised and ended."""

import signal

import pytest

pytestmark = pytest.mark.thorough

HEADER = """
from kubernetes import client
from rke2_acceptance.api import CommandDrill, run_drill

phase("shop", "The shop")
phase("other", "Another drill")
pytestmark = pytest.mark.drill
MARK = {
    "fault_command": "d=/tmp; touch ${d}/marker",
    "undo_command": "d=/tmp; rm -f ${d}/marker",
    "probe": "test ! -e /tmp/marker",
}

@gate("other.1")
def test_other(cluster):
    assert cluster.nodes
"""
KILLED_IN_LOOP = """
class Killed(CommandDrill):
    def check_during_fault(self):
        if self.node.name == "server-2":
            os.kill(os.getpid(), 9)
        return ()

@gate("shop.1")
def test_loop(cluster, drill_context, watch):
    for node in cluster.nodes:
        run_drill(Killed(drill_context, node, **MARK), watch)
"""
CORDONS = """
@gate("shop.1")
def test_cordoned(cluster, drill_context, watch, kube):
    client.CoreV1Api(kube).patch_node("agent-1", {"spec": {"unschedulable": True}})
    commands = MARK | {"fault_command": "false"}
    run_drill(CommandDrill(drill_context, cluster.nodes[-1], **commands), watch)
"""
SECRETS = """
@gate("shop.1")
def test_secrets(cluster, drill_context, watch):
    password = os.environ["SHOP_PASSWORD"]
    drill = CommandDrill(
        drill_context,
        cluster.nodes[0],
        fault_command=f"d=/tmp; touch ${{d}}/marker; true -a {password}",
        undo_command="rm -f /tmp/marker; true curl -fsu admin:silverbrookmeadow",
        probe="echo velvet orchard candle | tr -d ' '; test ! -e /tmp/marker",
    )
    run_drill(drill, watch)
"""
SKIPS = """
import pytest, unittest

pytestmark = pytest.mark.drill

@pytest.fixture
def ceph(get_host):
    if not get_host("server-1").file("/etc/ceph").exists:
        pytest.skip("there is no Ceph")

def test_at_once(): pytest.skip("there is no Ceph")
def test_in_a_fixture(ceph): assert False
def test_without_a_module(): pytest.importorskip("no_such_module")
def test_as_in_unittest(): raise unittest.SkipTest("there is no Ceph")

@pytest.fixture
def marked(get_host):
    get_host("server-1").run("touch /tmp/marker")

def test_after_a_change(marked): pytest.skip("it is too late")
def test_next(): assert True
"""
BOTH = ("-m", "gate_shop or gate_other", "--authorize=Ana")


def test_healthy_servers_do_not_end_the_alarm_of_a_drill_killed_in_its_second_fault(repository):
    repository.write(HEADER + KILLED_IN_LOOP)
    repository.run(*BOTH, status=-signal.SIGKILL)
    output = repository.run("-m", "gate_other", "--authorize=Ana", status=1)
    assert repository.verdicts["other.1"] == "BLOCKED"
    assert "UNDO NOT CONFIRMED shop.1" in output
    assert "has recovered" not in output


def test_the_undo_of_run_drill_does_not_cover_the_tests_own_change(repository):
    repository.write(HEADER + CORDONS)
    assert "UNDO NOT CONFIRMED shop.1" in repository.run(*BOTH, status=1)
    assert repository.verdicts == {"shop.1": "UNKNOWN", "other.1": "BLOCKED"}


def test_no_file_has_the_probes_output_or_a_password_from_a_command(repository):
    repository.write(HEADER + SECRETS)
    output = repository.run(*BOTH, SHOP_PASSWORD="hollowpinebridge")
    files = [path for path in (repository.path / "reports").rglob("*") if path.is_file()]
    assert any(path.name == "commands.jsonl" for path in files)
    written = output + "".join(path.read_text(errors="replace") for path in files)
    for secret in ("velvetorchardcandle", "hollowpinebridge", "silverbrookmeadow"):
        assert secret not in written


def test_a_skip_leaves_an_alarm_only_after_a_change(repository):
    repository.write("phase('shop', 'The shop')")
    (repository.path / "test_skips.py").write_text(SKIPS)
    options = ("test_skips.py", "-m", "drill", "--allow-skips", "--authorize=Ana")
    assert "4 DEFERRED" in repository.run(*options, "-k", "not after_a_change")
    output = repository.run(*options, "-k", "after_a_change or next", status=1)
    assert "the drill test_skips.py::test_after_a_change has started" in output


def test_an_expected_failure_is_not_a_skip(repository):
    repository.write("phase('shop', 'The shop')")
    source = "import pytest\n@pytest.mark.drill\n@pytest.mark.xfail\ndef test(): assert False\n"
    (repository.path / "test_xfail.py").write_text(source)
    options = ("test_xfail.py", "-m", "drill", "--allow-skips", "--authorize=Ana")
    assert "UNDO NOT CONFIRMED" in repository.run(*options, status=1)
