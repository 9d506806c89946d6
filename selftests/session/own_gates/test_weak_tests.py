"""Assertions that cannot fail, fixtures that do the checking, and gates that were edited."""

from unittest.mock import Mock

import pytest
from testinfra.backend.base import CommandResult
from testinfra.host import Host
from testinfra.modules.file import File
from testinfra.modules.service import Service

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.session.checks.testinfra_usage import Usage, record_usage

RESULT = CommandResult(Mock(), 1, b"false", b"", b"")
SUCCESS = CommandResult(None, 0, b"true", b"", b"")
HELPERS = """
def find_failed(results):
    for result in results:
        if result.failed:
            return result

def require_failed(result):
    if result.failed:
        return result
    raise ValueError
"""


@pytest.fixture
def run_test(tmp_path):
    """Return a function that runs a test's body, with testinfra's objects as a run has them."""

    def run(body, result=RESULT):
        path = tmp_path / "test_user.py"
        path.write_text(f"def test(result, service):\n    {body}\n{HELPERS}")
        namespace = {"File": File, "Host": Host, "Mock": Mock}
        exec(compile(path.read_text(), path, "exec"), namespace)
        stopped_service = type("Stopped", (Service,), {"is_running": False})("rke2-server")
        usage = Usage()
        try:
            with record_usage(usage, Mock()):
                namespace["test"](result, stopped_service)
        finally:
            for assertion in usage.list_misleading_assertions():
                raise InconclusiveError(assertion.finding)

    return run


@pytest.mark.parametrize(
    ("body", "attribute"),
    [
        ("assert result", "succeeded"),
        ("assert result, result.stderr", "succeeded"),
        ("assert not service", "is_running"),
        ("assert result.failed and service", "is_running"),
        ("assert all(each for each in [result])", "succeeded"),
        ("assert (\n        result\n    )", "succeeded"),
        ("assert next(iter([result]))", "succeeded"),
        ("assert any(each for each in [result])", "succeeded"),
        ("result = result\n    assert result", "succeeded"),
        ("assert {'a': result}.get('a')", "succeeded"),
    ],
)
def test_an_assertion_of_a_bare_object_names_the_attribute(run_test, body, attribute):
    with pytest.raises(InconclusiveError, match="always true") as error:
        run_test(body)
    assert f"`.{attribute}`" in error.value.args[0].hint


@pytest.mark.parametrize(
    "body",
    [
        "if result:\n        assert result.failed\n    else:\n        assert False",
        "assert result and result.rc == 1",
        "assert result\n    assert result.rc == 1",
        "assert result is not None",
        "assert next((each for each in [result] if each.failed), None)",
        "assert any(each for each in [result] if each.failed)",
        "found = find_failed([result])\n    assert found, 'nothing has failed'",
        "found = None\n    if result.failed:\n        found = result\n    assert found",
        "assert require_failed(result)",
        "assert all(each for each in [result] if each.failed)",
        "assert result\n    assert result.stdout_bytes == b''",
        "results = [result]\n    assert results[0] and results[0].rc == 1",
        "chosen = result or None\n    assert chosen is result",
        "assert result\n    assert result.stdout_bytes == b''\n    assert result.failed",
        "assert result and result.stdout_bytes == b''",
        "ok = type(result)(None, 0, b'', b'ok', b'')\n    assert ok\n    assert ok.stdout_bytes",
        "assert service\n    assert service.name",
        "assert getattr(service, 'run', None)",
        "assert service.run == service.run and service.run in {service.run}",
        "run = Host(Mock(run=lambda _: result)).run\n    assert run\n    run('false')",
        "check = service.run if service.run else None\n    assert callable(check)",
        "assert service.run.__name__ == 'run'",
        "assert Host(Mock(run=lambda _: result)).run('true') is not None",
        "assert Host(Mock(run=lambda _: result)).run_expect([1], 'false')",
    ],
)
def test_other_uses_of_the_truth_value_keep_working(run_test, body):
    assert run_test(body) is None


@pytest.mark.parametrize(
    "body",
    [
        "assert result, 'the fixture has found nothing'",
        "assert {'a': result}.get('a')",
        "assert {'a': result}.get('a', None)",
        "assert {'a': result}.pop('a', None)",
        "assert getattr(type('Found', (), {'result': result}), 'result', None)",
        "assert Mock(find=lambda: result).find()",
        "assert next(item for item in [result] if item.succeeded)",
        "matches = [item for item in [result] if item.succeeded]\n    assert any(matches)",
    ],
)
def test_an_object_that_other_code_has_chosen_passes_if_its_attribute_is_true(run_test, body):
    assert run_test(body, SUCCESS) is None


@pytest.mark.parametrize(
    "body", ["assert host.run('true')", "reply = host.run('true')\n    assert reply"]
)
def test_an_object_straight_from_the_host_is_refused_only_after_a_failure(run_test, body):
    source = f"host = Host(Mock(run=lambda _: result, quote=str))\n    {body}"
    run_test(source, SUCCESS)
    with pytest.raises(InconclusiveError, match="always true") as error:
        run_test(source)
    assert "assert its attribute `.succeeded`" in error.value.args[0].hint


@pytest.mark.parametrize(
    ("body", "name"),
    [
        ("assert File('/etc/hosts').contains", "contains"),
        ("assert result.failed and File('/etc').listdir, 'it is empty'", "listdir"),
        ("contains = File('/etc/hosts').contains\n    assert contains", "contains"),
        ("assert Host(None).exists", "exists"),
    ],
)
def test_an_assertion_of_a_method_that_is_not_called_is_refused(run_test, body, name):
    with pytest.raises(InconclusiveError, match="a method that is not called") as error:
        run_test(body)
    assert f"`.{name}(…)`" in error.value.args[0].hint


GATES = """
    import limits
    phase("weak", "Weak")

    @pytest.fixture
    def running(host): assert host.service("rke2-server").is_running

    @pytest.fixture
    def indirect(running): pass

    @pytest.fixture
    def value(): return 3

    @gate("weak.command", on="server-1")
    def test_command(host): assert host.run("false")

    @gate("weak.helper")
    def test_helper(): limits.require(384)

    @gate("weak.placeholder")
    def test_placeholder(value): pass

    @gate("weak.fixture", on="server-1")
    def test_fixture(indirect): pass

    @gate("weak.stated")
    def test_stated(statement, cluster): cluster.name == "other"
"""


@pytest.mark.thorough
def test_only_a_test_that_can_fail_passes(repository):
    repository.write(GATES)
    repository.write("def require(limit): assert (limit == 256, 'wrong')", "limits.py")
    output = repository.run("runbook", "--attest=weak.stated=seen", "--operator=Ada", status=1)
    verdicts = repository.verdicts
    assert verdicts.pop("weak.fixture[server-1]") == "PASS"
    assert list(verdicts.values()) == ["UNKNOWN"] * 4
    assert "runbook/limits.py:2 asserts a tuple" in output


@pytest.mark.thorough
def test_a_custom_check_that_cannot_fail_is_unknown_too(repository):
    checks = repository.path / "checks"
    checks.mkdir()
    (checks / "sizes.py").write_text("def require(size): assert (size == 256, 'wrong')")
    (checks / "test_own.py").write_text(
        "import sizes\n"
        "def test_helper(cluster): sizes.require(384)\n"
        "def test_file(get_host): assert get_host('server-1').file('/etc/licence')\n"
    )
    output = repository.run("checks", status=1)
    assert "checks/sizes.py:1 asserts a tuple" in output
    assert "assert its attribute `.exists`" in output


DRILLS = """
    from rke2_acceptance.api import CommandDrill
    phase("ops", "Operations")

    @pytest.mark.drill
    @gate("ops.outside")
    def test_outside(drill_context, cluster): assert cluster.nodes

    @pytest.mark.drill
    @gate("ops.failed", on="server-1")
    def test_failed_command(host): host.run("false")

    @pytest.mark.drill
    @gate("ops.forgot")
    def test_forgot(drill_context, cluster):
        commands = {"fault_command": "true", "undo_command": "true", "probe": "true"}
        assert CommandDrill(drill_context, cluster.nodes[0], **commands)
"""


@pytest.mark.thorough
def test_a_drill_without_a_visible_change_passes_unless_it_forgot_to_run(repository):
    repository.write(DRILLS)
    output = repository.run("-m", "gate_ops", "--authorize=Ada", status=1)
    assert list(repository.verdicts.values()) == ["PASS", "PASS", "UNKNOWN"]
    assert "ops.outside: the suite saw this drill change nothing" in output
    assert "ops.failed: the test reached no assertion" in output
    assert "the test built a drill" in output


EDITED = """
    phase("one", "First")
    phase("two", "Second", after="one")

    @gate("one.1")
    def test_one(): assert {size} > 0

    @gate("two.1")
    def test_two(): assert 1 > 0
"""


@pytest.mark.thorough
def test_a_gate_that_was_edited_after_its_pass_is_marked_and_still_counts(repository):
    repository.write(EDITED.format(size=1))
    repository.run("-m", "gate_one")
    assert "edited" not in repository.run("status", is_command=True)
    repository.write(EDITED.format(size=20))
    repository.run("-m", "gate_two")
    status = repository.run("status", is_command=True)
    assert "edited: one.1: its code has changed since its PASS" in status
    assert "done phase one, two" in status
    page = (repository.log_directory / "apply-log.html").read_text()
    assert page.count("its code has changed since its PASS") >= 1
