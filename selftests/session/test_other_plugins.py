"""Tests with third-party plugins that repeat a test or abort it after a timeout."""

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.suite import log_lines

RERUN_PLUGINS = {
    "the whole protocol": """
from _pytest.runner import runtestprotocol
def pytest_runtest_protocol(item, nextitem):
    runtestprotocol(item, nextitem=nextitem, log=False)
    runtestprotocol(item, nextitem=nextitem)
    return True
""",
    "the call": """
def pytest_runtest_call(item):
    try: item.runtest()
    except AssertionError: pass
""",
}
TIMEOUT_PLUGIN = """
import os, signal, threading, pytest
@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("Timeout"))
    signal.setitimer(signal.ITIMER_REAL, 0.5)
    threading.Timer(0.7, os._exit, [1]).start()
    return (yield)
"""


@pytest.fixture
def drill(tmp_path):
    return (
        "--lab",
        f"--reports={pass_all_before(tmp_path, Phase.F6)}",
        "--gate=C.5",
        "--authorize=Ana",
    )


@pytest.mark.thorough
@pytest.mark.parametrize("plugin", RERUN_PLUGINS)
def test_a_failed_drill_is_not_repeated(with_plugin, drill, tmp_path, plugin):
    scenario = "--scenario=lab/scenarios/drills/vip-moves-to-the-wrong-peer.yaml"
    result = with_plugin(RERUN_PLUGINS[plugin], *drill, scenario)
    lines = [line for line in log_lines(tmp_path) if line["run"] != "earlier"]
    assert sum(line.get("step") == "begin" for line in lines) == 1
    assert [line["verdict"] for line in lines if line["kind"] == "gate"] == ["FAIL"]
    assert result.status == 1
    assert "another plugin tried to repeat C.5" in result.text


@pytest.mark.thorough
def test_a_timeout_plugin_cannot_abort_a_drill(with_plugin, drill):
    result = with_plugin(TIMEOUT_PLUGIN, *drill)
    assert result.status == 0, result.text
    assert "timeout was disabled" in result.text
