"""Gates that must pass before Ceph routing is enabled record a deviation if they pass later."""

import pytest

from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.ceph.network.ceph_routing import (
    CephRouting,
    RoutingConfig,
    RoutingVariables,
    summarize_gate_order,
)
from rke2_acceptance.components.secrets.at_rest import FAILED_AT_KEY
from selftests.components.capture_client import CaptureClient
from selftests.components.captured import Captured
from selftests.components.world import wetopi

ON = RoutingConfig("ops01:infrastructure", "a" * 40, RoutingVariables(True, None), "b" * 40, 60)
OFF, UNTIMED = ON._replace(variables=RoutingVariables(False, None)), ON._replace(commit_time=None)


@pytest.mark.parametrize(
    ("routing", "earlier", "message"),
    [
        (OFF, [], ""),
        (Unknown("no answer"), [], ""),
        (ON, [], "1970-01-01T00:02:00Z, after Ceph routing was enabled (1970-01-01T00:01:00Z)"),
        (ON, [{FAILED_AT_KEY: 1}], "00:02:00Z, after"),
        (ON, [summarize_gate_order(ON, [], 60)], "00:01:00Z, after"),
        (ON, [{"held at": 59}, {"held at": 90}], ""),
        (ON, [summarize_gate_order(OFF, [], 90)], ""),
        (ON, [{}], ""),
        (UNTIMED, [], "after Ceph routing was enabled (time not known)"),
        (UNTIMED, [{"held at": 59}], ""),
    ],
)
def test_a_late_first_pass_is_a_deviation(routing, earlier, message):
    facts = summarize_gate_order(routing, earlier, 120)
    assert message in facts["deviation"] if message else "deviation" not in facts
    assert facts.get("remarks") == ([facts["deviation"]] if message else None)


@pytest.mark.parametrize(
    ("text", "rc", "seconds"),
    [("60\n", 0, 60), ("", 0, None), ("60", 129, None), ("9" * 20, 0, None)],
)
def test_the_commit_time_is_parsed(text, rc, seconds):
    class Client(CaptureClient):
        def _answer(self, request):
            output = Captured("", "a" * 40 + "\n", "", 0)
            if "--format=%ct" in request.command:
                output = Captured("", text, "", rc)
            self._captures = {request.command: output}
            return super()._answer(request)

    client = Client({})
    assert CephRouting(wetopi(), client).config().commit_time == seconds
