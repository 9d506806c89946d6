"""Plugins that repeat a test or cut it short, written as such plugins are."""

import pytest

from rke2_acceptance.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.suite import log_lines

REPEATS = {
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
CUTS = """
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


@pytest.mark.parametrize("how", REPEATS)
def test_a_failed_drill_is_not_repeated(with_plugin, drill, tmp_path, how):
    wrong = "--scenario=lab/scenarios/drills/vip-moves-to-the-wrong-peer.yaml"
    ended = with_plugin(REPEATS[how], *drill, wrong)
    lines = [line for line in log_lines(tmp_path) if line["run"] != "earlier"]
    assert sum(line.get("step") == "begin" for line in lines) == 1
    assert [line["verdict"] for line in lines if line["kind"] == "gate"] == ["FAIL"]
    assert ended.status == 1
    assert "another plugin tried to repeat C.5" in ended.text


def test_no_time_limit_cuts_a_drill(with_plugin, drill):
    ended = with_plugin(CUTS, *drill)
    assert ended.status == 0, ended.text
    assert "timeout was disabled" in ended.text
