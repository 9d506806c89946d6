"""The examination of a failed node applies the host rules, and ranks them above its logs."""

from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries import secrets
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.diagnosis.examination.host_evidence import (
    judge_host,
    list_differences,
    query_host_evidence,
)
from selftests.components.nodes.stock_hosts import AGENT, DATA_DIR, SERVER, build_host, units
from selftests.operations.diagnosis.examination.test_reduction import logrus
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import serve_roll
from selftests.operations.rolls.test_gate_refusals import run_check

TEMPLATE = f"{DATA_DIR}/agent/etc/containerd/config.toml.tmpl"
RUNNING = {"units": units(rke2_server="running")}
NO_ROUTE = {"ipv4-routes": "[]"}
OTHER_ADDRESS = {"node-ip": "10.9.9.9"}


@pytest.mark.parametrize(
    ("host", "causes", "violations", "observed"),
    [
        (build_host(), [], [], ""),
        (build_host({"iptables": "", "paths": f"{DATA_DIR}/server/db/etcd"}), [], [], ""),
        (build_host(NO_ROUTE), ["no-default-route"], [], ""),
        (build_host(NO_ROUTE, {"node-ip": "192.168.1.10"}), [], [], "no default route"),
        (build_host(NO_ROUTE | RUNNING), [], [], "neither a default route"),
        (build_host({"mount": "/ ro"} | RUNNING), ["read-only"], [], ""),
        (build_host({"localhost": (2, "")} | RUNNING), ["localhost-unknown"], [], ""),
        (build_host({"apparmor_parser": ""}), [], ["apparmor-parser"], ""),
        (build_host({}, OTHER_ADDRESS), [], ["address-not-on-host"], ""),
        (build_host({}, OTHER_ADDRESS, node=AGENT), [], [], ""),
        (build_host({"units": units(firewalld="running")}), [], [], "firewalld is active"),
        (build_host({"localhost": (124, "")}), [], [], "is missing: localhost-unknown"),
        (build_host(NO_ROUTE | {"units": (1, "")}), ["no-default-route"], [], "is missing: both"),
    ],
)
def test_findings_are_sorted_by_how_well_they_explain_a_failure(host, causes, violations, observed):
    evidence = judge_host(host, [])
    assert [finding.code for finding in evidence.causes] == causes
    assert [finding.code for finding in evidence.violations] == violations
    assert observed in "".join(evidence.observations)
    assert bool(evidence.observations) == bool(observed)


@pytest.mark.parametrize(
    ("facts", "proxies", "observed", "is_suspected"),
    [
        ({}, {"NO_PROXY": "localhost"}, "", False),
        ({}, {"HTTP_PROXY": "http://proxy:3128"}, "HTTP_PROXY=http://proxy:3128", False),
        ({"links": "/var/lib/rancher is a link to /data"}, {}, "is a link to /data", False),
        ({"paths": TEMPLATE, "template-actions": f"{TEMPLATE}:{{{{"}, {}, "toml.tmpl", False),
        ({"paths": TEMPLATE}, {}, "", True),
        ({"paths": (127, ""), "links": (127, "")}, {}, "", False),
    ],
)
def test_differences_are_shown_but_only_a_fixed_template_is_suspected(
    facts, proxies, observed, is_suspected
):
    host = build_host(facts)
    evidence = judge_host(host, list(list_differences(host, proxies)))
    shown = [text for text in evidence.observations if "not checked" not in text]
    assert len(shown) == bool(observed)
    assert observed in "".join(shown)
    assert bool(evidence.unusual) == is_suspected


@pytest.mark.parametrize(
    ("peer", "expected"),
    [
        ((build_host(RUNNING), [Finding("a proxy")]), ["a link"]),
        ((build_host(), [Finding("a proxy")]), ["a proxy", "a link"]),
        (Unknown("no answer"), ["a proxy", "a link"]),
    ],
)
def test_what_a_working_peer_has_too_is_not_shown(peer, expected):
    own = (build_host(), [Finding("a proxy"), Finding("a link")])
    evidence = run_check(query_host_evidence(MagicMock(), SERVER, [AGENT]), [own, peer])
    assert evidence.observations == expected


def test_a_host_that_cannot_be_read_is_reported_as_not_checked():
    evidence = run_check(query_host_evidence(MagicMock(), SERVER, []), [Unknown("no answer")])
    assert "no host rule was checked" in evidence.observations[0]


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), "load-balancer") as lab:
        yield lab


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "arguments", "suspect"),
    [
        ("port-held", {"port": 10250}, "`haproxy` (pid 10250 of `haproxy.service`) holds TCP port"),
        ("mount-on-host", {}, "is on `/var/lib`, mounted with noexec"),
        ("no-default-route", {}, "neither a default route nor `node-ip`"),
        ("unit-on-host", {"unit": "rke2-server"}, "rke2-server is active"),
        ("link-on-host", {}, "no space or no inodes"),
    ],
)
def test_a_failed_rule_outranks_a_known_log_line(shared_lab, name, arguments, suspect):
    lab = shared_lab
    lab.reset()
    journal = logrus("fatal", "write /var/log/a: no space left on device")
    lab.apply(
        fault("start-fails", node="agent-2", journal=journal),
        fault(name, host="agent-2", **arguments),
    )
    lab.client.clear_cache()
    (explanation,) = examine_nodes(lab.cluster, lab.client, [lab.cluster.node("agent-2")])
    assert suspect in explanation.suspect
    assert explanation.suspect not in explanation.examined
    assert explanation.fix
    assert explanation.is_conclusive
    assert ("is a link to" in "".join(explanation.examined)) == (name == "link-on-host")


@pytest.mark.thorough
def test_a_password_in_a_proxy_or_a_template_is_registered(shared_lab, monkeypatch):
    registered = []
    monkeypatch.setattr(secrets, "_listeners", {registered.append})
    lab = shared_lab
    lab.reset()
    proxy = "HTTPS_PROXY=proxy.example:3128:robot:autumnpearmeadow\n"
    template = "/var/lib/rancher/rke2/agent/etc/containerd/config.toml.tmpl"
    error = 'containerd: failed to load TOML: expected value but found "springplumvalley" instead'
    lab.apply(
        fault("file-on-host", host="agent-2", path="/etc/default/rke2-agent", text=proxy),
        fault("file-on-host", host="agent-2", path=template, text="password = springplumvalley\n"),
        fault("start-fails", node="agent-2", containerd=error),
    )
    lab.client.clear_cache()
    (explanation,) = examine_nodes(lab.cluster, lab.client, [lab.cluster.node("agent-2")])
    assert "HTTPS_PROXY=(not a URL" in "".join(explanation.examined)
    assert {"autumnpearmeadow", "springplumvalley"} <= set(registered)
