"""Tests that D2.netpol passes only if wget and Hubble both prove a drop."""

import json

import pytest

from selftests.drills.sandbox.fake_api import RUN, FakeApi
from selftests.drills.sandbox.run_gate import run_gate

RUN_NAME = RUN.lower()
WEB_POD = f"rke2-acceptance-netpol-{RUN_NAME}/web-{RUN_NAME}"
TIMED_OUT = (1, "", "wget: download timed out\n")
DROPPED = ("DROPPED", "POLICY_DENIED")


class Network:
    """A fake of the results of wget and Hubble.

    Attributes:
        before: The successive results of wget without the policy.
        after: The successive results of wget with the policy.
        flows: The verdict and drop reason of each flow that Hubble reports.
        to: The destination pod of those flows.
    """

    def __init__(self, after, flows, before=None, to="web"):
        self.after, self.flows, self.to = after, flows, to
        self.before = before or [(0, "<html>", "")]
        self.api = FakeApi(runs=self._wget, says=self._observe)

    def _wget(self, argv):
        assert argv == ("wget", "-qO-", "--timeout=5", f"http://web-{RUN_NAME}")
        denied = any("networkpolicies" in path for path in self.api.objects)
        results = self.after if denied else self.before
        return results.pop(0) if len(results) > 1 else results[0]

    def _observe(self, command):
        namespace = f"rke2-acceptance-netpol-{RUN_NAME}"
        assert f"--namespace {namespace}" in command
        pods = {"source": f"probe-{RUN_NAME}", "destination": f"{self.to}-{RUN_NAME}"}
        ends = {end: {"namespace": namespace, "pod_name": pod} for end, pod in pods.items()}
        flows = (
            {"verdict": verdict, "drop_reason_desc": reason, **ends}
            for verdict, reason in self.flows
        )
        return "".join(
            json.dumps({"flow": flow, "node_name": "rke-platform01"}) + "\n" for flow in flows
        )


SEGFAULT = (139, "", "Segmentation fault\n")
NO_OPTION = (1, "", "wget: unrecognized option '--timeout=5'\n")
NO_NAME = (1, "", "wget: bad address 'web'\n")
REFUSED = (1, "", "wget: can't connect to remote host (10.68.3.4): Connection refused\n")
REACHED = (0, "<html>", "")


@pytest.mark.parametrize(
    ("network", "verdict", "fragment"),
    [
        (Network([TIMED_OUT], [("FORWARDED", ""), DROPPED]), "PASS", ""),
        # A policy takes a moment to take effect.
        (Network([REACHED, REACHED, TIMED_OUT], [DROPPED]), "PASS", ""),
        (Network([TIMED_OUT], [("DROPPED", "")]), "PASS", ""),
        # Endpoints appear shortly after their Service.
        (Network([TIMED_OUT], [DROPPED], before=[REFUSED, TIMED_OUT, REACHED]), "PASS", ""),
        (Network([REACHED], [DROPPED]), "FAIL", "the probe still fetches"),
        (
            Network([(1, "", "wget: server returned error: HTTP/1.1 404 Not Found\n")], [DROPPED]),
            "FAIL",
            "the probe still fetches",
        ),
        (Network([SEGFAULT], [DROPPED]), "UNKNOWN", "rc 139, `Segmentation fault`"),
        (Network([NO_OPTION], [DROPPED]), "UNKNOWN", "unrecognized option"),
        (Network([NO_NAME], [DROPPED]), "UNKNOWN", "bad address"),
        (Network([REFUSED], [DROPPED]), "UNKNOWN", "Connection refused"),
        (Network([TIMED_OUT], []), "UNKNOWN", f"to pod {WEB_POD}: none at all"),
        (Network([TIMED_OUT], [("FORWARDED", "")]), "UNKNOWN", f"to pod {WEB_POD}: `FORWARDED`"),
        (Network([TIMED_OUT], [("DROPPED", "CT_MAP_INSERTION_FAILED")]), "UNKNOWN", "CT_MAP_INSER"),
        (Network([TIMED_OUT], [DROPPED], to="else"), "UNKNOWN", f"to pod {WEB_POD}: none at all"),
        (Network([TIMED_OUT], [DROPPED], before=[TIMED_OUT]), "UNKNOWN", "the baseline failed"),
        (Network([TIMED_OUT], [DROPPED], before=[SEGFAULT]), "UNKNOWN", "the baseline failed"),
        (Network([TIMED_OUT], [DROPPED], before=[NO_NAME]), "UNKNOWN", "the baseline failed"),
    ],
)
def test_only_a_drop_after_a_successful_baseline_passes(network, verdict, fragment):
    actual, message, facts = run_gate(network.api, "D2.netpol")
    assert (actual, fragment in message) == (verdict, True), message
    assert ("dropped" in facts) == (verdict == "PASS")


def test_the_baseline_probe_runs_before_the_policy():
    network = Network([TIMED_OUT], [DROPPED])
    run_gate(network.api, "D2.netpol")
    kinds = [
        kind
        for line in network.api.lines
        if (kind := next((k for k in ("exec", "networkpolicies") if k in line), ""))
    ]
    assert kinds == ["exec", "networkpolicies", "exec"]
    (policy,) = (
        json.loads(request.body or "")
        for request in network.api.sent
        if getattr(request, "path", "").endswith("networkpolicies")
    )
    assert policy["spec"] == {"podSelector": {}, "policyTypes": ["Ingress"]}
    assert policy["apiVersion"] == "networking.k8s.io/v1"
