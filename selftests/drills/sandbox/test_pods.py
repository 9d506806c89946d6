"""Tests of D2.dns, D2.dns-utils and D2.sched with various nslookup and scheduler results."""

import json

import pytest

from rke2_acceptance.cluster.queries.known_causes import get_cause
from selftests.drills.sandbox.fake_api import RUN, FakeApi, as_running
from selftests.drills.sandbox.run_gate import run_gate

RUN_NAME = RUN.lower()
FQDN = "kubernetes.default.svc.cluster.local"
SERVER = "Server:\t\t10.68.0.10\nAddress:\t10.68.0.10#53\n\n"
GOOD = f"{SERVER}Name:\t{FQDN}\nAddress: 10.68.0.1\n"
NO_AAAA = f"** server can't find {FQDN}: NXDOMAIN\n"
SHORT = "Server:\t\t10.68.0.10\nAddress:\t10.68.0.10:53\n\n" + (
    "** server can't find kubernetes.default: NXDOMAIN\n\n" * 2
)


def api_with_nslookup(stdout, rc=0, stderr=""):
    """Return a fake API in whose pods nslookup gives this output for the full name."""
    return FakeApi(runs=lambda argv: (rc, stdout, stderr) if argv[-1] == FQDN else (1, SHORT, ""))


@pytest.mark.parametrize("gate", ["D2.dns", "D2.dns-utils"])
@pytest.mark.parametrize(
    ("stdout", "rc", "verdict"),
    [
        (GOOD, 0, "PASS"),
        (GOOD.replace("Address: ", "Address 1: "), 0, "PASS"),
        # The DNS answer is correct, and only another record type was not found.
        (GOOD + NO_AAAA, 1, "PASS"),
        (f"{GOOD}Name:\t{FQDN}\nAddress: 10.68.0.2\n", 0, "PASS"),
        (GOOD.replace(FQDN, FQDN.upper()), 0, "PASS"),
        # The resolver's address is in the service network, but it is not a DNS answer.
        (SERVER, 0, "UNKNOWN"),
        (SERVER + NO_AAAA, 1, "FAIL"),
        (SERVER + NO_AAAA, 0, "FAIL"),
        (f"{SERVER}*** Can't find {FQDN}: No answer\n", 0, "FAIL"),
        (f"{SERVER}** server can't find {FQDN}: SERVFAIL\n", 1, "FAIL"),
        (";; connection timed out; no servers could be reached\n", 1, "FAIL"),
        (
            ";; communications error to 10.68.0.10#53: timed out\n;; no servers could be reached\n",
            1,
            "FAIL",
        ),
        (GOOD.replace("10.68.0.1\n", "10.69.0.1\n"), 0, "FAIL"),
        (GOOD.replace("10.68.0.1\n", "10.6.8.1\n"), 0, "FAIL"),
        (f"{GOOD}Name:\t{FQDN}\nAddress: 10.69.0.1\n", 0, "FAIL"),
        (f"{GOOD}Name:\t{FQDN}\nAddress: fd00::1\n", 0, "FAIL"),
        (GOOD.replace(f"Name:\t{FQDN}", f"Name:\t{FQDN}.example.net"), 0, "FAIL"),
        # These results say nothing about DNS.
        (GOOD, 139, "UNKNOWN"),
        ("", 0, "UNKNOWN"),
        ("nslookup: unrecognized option: x\nBusyBox v1.36.1 multi-call binary.\n", 1, "UNKNOWN"),
        ("", 127, "UNKNOWN"),
        (GOOD.replace("10.68.0.1\n", "10.68.0.1#53\n"), 0, "UNKNOWN"),
    ],
)
def test_only_dns_answers_determine_the_verdict(gate, stdout, rc, verdict):
    actual, output, _ = run_gate(api_with_nslookup(stdout, rc), gate)
    assert actual == verdict, output
    repair = "\n".join(get_cause("cluster-dns-unreachable").list_steps())
    assert output.replace(f"\n{repair}", "").isprintable()


def test_the_short_name_lookup_is_recorded_with_the_full_one():
    verdict, _, facts = run_gate(api_with_nslookup(GOOD + NO_AAAA, 1), "D2.dns-utils")
    assert verdict == "PASS"
    full, short = facts["lookups"]
    assert (full["rc"], full["answers"]) == (1, [f"{FQDN} 10.68.0.1"])
    assert full["errors"] == [NO_AAAA.strip()]
    assert (short["name"], short["rc"], short["answers"]) == ("kubernetes.default", 1, [])


@pytest.mark.parametrize("short", [(139, "", "Segmentation fault"), (1, "Address: x", "")])
@pytest.mark.parametrize(("full", "verdict"), [(GOOD, "PASS"), (SERVER + NO_AAAA, "FAIL")])
def test_the_short_name_lookup_does_not_affect_the_verdict(short, full, verdict):
    api = FakeApi(runs=lambda argv: (1, full, "") if argv[-1] == FQDN else short)
    actual, _, facts = run_gate(api, "D2.dns-utils")
    assert actual == verdict
    assert "nslookup kubernetes.default" in facts["lookups"][1]["not known"]


@pytest.mark.parametrize("gate", ["D2.dns", "D2.dns-utils", "D2.netpol"])
def test_a_pod_that_does_not_run_is_inconclusive(gate):
    def pending(pod):
        message = "0/6 nodes are available: 6 node(s) had untolerated taint(s)."
        condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
        return pod | {
            "status": {"phase": "Pending", "conditions": [condition | {"message": message}]}
        }

    verdict, output, _ = run_gate(FakeApi(becomes=pending), gate)
    assert verdict == "UNKNOWN"
    assert "`Unschedulable`: `0/6 nodes are available" in output


def api_with_placements(nodes_by_prefix, **status):
    """Return a fake API that binds pods to nodes, given a map from name prefix to node."""

    def becomes(pod):
        name = pod["metadata"]["name"]
        node = next((node for start, node in nodes_by_prefix.items() if name.startswith(start)), "")
        item = as_running(pod | {"spec": pod["spec"] | {"nodeName": node}})
        item["status"] |= status
        return item

    return FakeApi(becomes=becomes)


LABELLED, UNLABELLED = "rke2-sched-check", "rke2-sched-any"


@pytest.mark.parametrize(
    ("labelled", "unlabelled", "verdict", "expected"),
    [
        ("rke-platform01", "rke-platform03", "PASS", ""),
        ("rke-platform02", "rke-platform02", "PASS", ""),
        ("rke-platform01", "rke-cp02", "FAIL", "`rke-cp02`, which is not a platform worker"),
        ("rke-cp01", "rke-platform01", "FAIL", "`rke-cp01`, which is not a platform worker"),
        ("rke-platform01", "rke-platform04", "FAIL", "`rke-platform04`, which is not a platform"),
        ("rke-platform01", "", "FAIL", "was not scheduled (no scheduler has reported"),
    ],
)
def test_both_pods_must_be_scheduled_on_platform_workers(labelled, unlabelled, verdict, expected):
    api = api_with_placements({LABELLED: labelled, UNLABELLED: unlabelled})
    actual, output, facts = run_gate(api, "D2.sched")
    assert (actual, expected in output) == (verdict, True), output
    assert facts["placement"][f"{LABELLED}-{RUN_NAME}"].startswith(labelled)
    specs = {
        body["metadata"]["name"].removesuffix(f"-{RUN_NAME}"): body["spec"]
        for request in api.sent
        if (body := json.loads(getattr(request, "body", None) or "{}")).get("kind") == "Pod"
    }
    assert specs[LABELLED]["nodeSelector"] == {"wetopi.io/role": "platform"}
    assert "nodeSelector" not in specs[UNLABELLED]
    assert not any("tolerations" in spec for spec in specs.values())


def test_a_pod_that_its_kubelet_rejects_fails():
    both = {LABELLED: "rke-platform01", UNLABELLED: "rke-platform02"}
    refused = api_with_placements(both, phase="Failed", reason="NodeAffinity", message="no match")
    verdict, output, _ = run_gate(refused, "D2.sched")
    assert verdict == "FAIL"
    assert "is bound to rke-platform01, whose kubelet did not accept it" in output
    assert "`NodeAffinity`" in output


def test_a_pod_whose_image_cannot_be_pulled_still_counts_as_scheduled():
    both = {LABELLED: "rke-platform01", UNLABELLED: "rke-platform02"}
    waiting = {"waiting": {"reason": "ImagePullBackOff"}}
    state = [{"name": "trial", "ready": False, "state": waiting}]
    verdict, output, facts = run_gate(
        api_with_placements(both, phase="Pending", containerStatuses=state), "D2.sched"
    )
    assert verdict == "PASS", output
    assert set(facts["placement"].values()) == {
        "rke-platform01, Pending",
        "rke-platform02, Pending",
    }
