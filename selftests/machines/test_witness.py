"""Tests of the independent outage measurement and of how a suite run is evaluated."""

import json
import ssl
from dataclasses import asdict

import pytest

from machines import outage_probe, suite, topology
from machines.errors import LabError
from machines.guest import supervisor, watch_api
from machines.outage_probe import ProbeSample
from machines.pki import ClusterPki


def _requests(outcomes, *, begin=100.0):
    return [
        ProbeSample(begin + number / 10, outcome == "+") for number, outcome in enumerate(outcomes)
    ]


@pytest.mark.parametrize(
    ("outcomes", "longest"),
    [("++++", 0.0), ("+--+", 0.2), ("+-++---+", 0.3), ("-+---++-+", 0.3)],
)
def test_an_outage_lasts_until_the_next_successful_request(outcomes, longest):
    assert outage_probe.measure_longest_outage(_requests(outcomes), 100.0, 200.0) == pytest.approx(
        longest
    )


def test_only_the_drill_s_own_time_counts():
    requests = _requests("+-----+" + "+-+")
    assert outage_probe.measure_longest_outage(requests, 100.65, 101.0) == pytest.approx(0.1)


@pytest.mark.parametrize(("outcomes", "start"), [("", 100.0), ("++", 300.0), ("+-", 100.0)])
def test_requests_that_do_not_cover_the_drill_prove_nothing(outcomes, start):
    with pytest.raises(LabError, match="do not cover"):
        outage_probe.measure_longest_outage(_requests(outcomes), start, start + 100)


def test_a_record_may_end_in_mid_line(tmp_path):
    record = tmp_path / "record"
    record.write_text('{"at": 2.0, "ready": false}\n{"at": 1.0, "ready": true}\n{"at": 3.')
    assert outage_probe.read_probe_samples(record) == [
        ProbeSample(1.0, True),
        ProbeSample(2.0, False),
    ]


def _drill(gate, begun, ended, longest):
    totals = {"combined": {"longest": longest}, "blind": {"total": 0.25}}
    return [
        {"kind": "step", "gate": gate, "step": "begin", "at": f"2026-11-30T16:05:{begun}Z"},
        {"kind": "sample", "gate": gate, "at": "2026-11-30T16:05:30.000Z", "how": "ok"},
        {"kind": "sample", "gate": gate, "at": f"2026-11-30T16:05:{ended}Z", "totals": totals},
    ]


def test_a_drill_is_read_from_the_apply_log():
    lines = [*_drill("C.5", "10.000", "40.500", 0.75), *_drill("C.6", "41.000", "50.000", 9.0)]
    start, end, longest, unsampled = outage_probe.get_drill_timing(lines, "C.5")
    assert (end - start, longest, unsampled) == (30.5, 0.75, 0.25)
    with pytest.raises(LabError, match=r"no complete drill of F6-2"):
        outage_probe.get_drill_timing(lines, "F6-2")


def _compare(tmp_path, suite_seconds, outcomes):
    lines = _drill("C.5", "10.000", "40.000", suite_seconds)
    start = outage_probe.get_drill_timing(lines, "C.5")[0]
    record = tmp_path / "record"
    samples = _requests(outcomes, begin=start)
    record.write_text("".join(f"{json.dumps(asdict(sample))}\n" for sample in samples))
    return outage_probe.compare_outages(lines, record)


def test_a_failover_that_breaks_only_the_suites_open_connection_is_a_match(tmp_path):
    message = _compare(tmp_path, 0.25, "++++")
    assert message == "the suite measured 0.25 s, the bastion measured 0.00 s"


@pytest.mark.parametrize(
    ("suite_seconds", "outcomes"),
    [(0.0, "++++"), (0.0, "+-++"), (1.0, "++++"), (0.25, "+--------+")],
)
def test_a_missed_or_different_outage_is_no_match(tmp_path, suite_seconds, outcomes):
    with pytest.raises(suite.UnexpectedResultError, match="expected the suite to see an outage"):
        _compare(tmp_path, suite_seconds, outcomes)


def test_the_probe_verifies_certificates_and_detects_an_unready_server(tmp_path, monkeypatch):
    pki = ClusterPki()
    for path, content in pki.build_pem_files(topology.CONTROL_PLANES[0]).items():
        if path.startswith("server/tls/") and path.count("/") == 2:
            (tmp_path / path.removeprefix("server/tls/")).write_text(content)
    monkeypatch.setattr(supervisor, "TLS", tmp_path)
    server = supervisor.Supervisor("token", {}, port=0)
    server.start()
    admin = pki.issue_admin_certificate()
    settings = {
        "ca": pki.server_ca.pair.certificate,
        "certificate": admin.certificate,
        "key": admin.key,
    }
    context = watch_api.build_ssl_context(settings, tmp_path)
    assert context.verify_mode is ssl.CERT_REQUIRED
    # The server is listening but returns 404, which does not count as ready.
    assert not watch_api.probe_readyz("127.0.0.1", server.port, context)


def test_a_run_is_green_only_with_exit_0_and_every_verdict_allowed():
    good = suite.SuiteRun(0, {"C.5": "PASS", "P4": "ATTESTED"}, [], "")
    good.require_verdicts("PASS", "ATTESTED")
    for run, allowed in (
        (good, ("PASS",)),
        (suite.SuiteRun(1, good.verdicts, [], ""), ("PASS", "ATTESTED")),
        (suite.SuiteRun(0, {}, [], ""), ("PASS",)),
    ):
        with pytest.raises(suite.UnexpectedResultError):
            run.require_verdicts(*allowed)


def test_the_suite_s_run_is_read_from_the_lines_it_added(tmp_path, monkeypatch):
    log = tmp_path / topology.CLUSTER_NAME / "apply-log.jsonl"
    log.parent.mkdir()
    log.write_text(json.dumps({"kind": "gate", "gate": "B.1", "verdict": "FAIL"}) + "\n")

    class Done:
        returncode = 0
        stdout = "printed"

    def pytest_run(argv, **_):
        assert "--authorize=Somebody" in argv
        line = {"kind": "gate", "gate": "C.3", "node": "rke-cp01", "verdict": "PASS"}
        with log.open("a") as lines:
            lines.write(json.dumps(line) + "\n")
        return Done()

    monkeypatch.setattr(suite.network, "build_workstation_prefix", list)
    monkeypatch.setattr(suite.subprocess, "run", pytest_run)
    run = suite.run_suite(
        ["-m", "gate_c", "--authorize=Somebody"], reports=tmp_path, output=tmp_path / "output"
    )
    assert run.verdicts == {"C.3[rke-cp01]": "PASS"}
    assert (tmp_path / "output").read_text() == "printed"
