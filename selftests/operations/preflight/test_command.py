"""`rke2-acceptance preflight` as a whole: its options, its files, its plan and its output."""

import json
import re
from types import SimpleNamespace

import pytest

from rke2_acceptance.cli import catalog
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError, parse_yaml_file
from rke2_acceptance.drills.plan import PlannedRequests, PlanningClient
from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox
from rke2_acceptance.operations.preflight.check import plan_preflight
from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.procedures.model import extension
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.state.log_state import LogReader
from rke2_acceptance.records.report.overview import has_reached_no_cluster
from rke2_acceptance.records.report.preflight import describe_passed_preflight
from rke2_acceptance.session.commands import plan
from rke2_acceptance.session.preflight import build_new_cluster, read_node_config
from rke2_acceptance.session.state import CLUSTER
from selftests.passed import pass_all_before
from selftests.session.suite import begin

SETTINGS = "# für später\ncni: cilium\ntls-san:\n  - rke2.example.com\n"


def configure(**values):
    """Return what the plugin reads of pytest's configuration."""
    names = ("ssh", "inventory", "lab", "rke2_server", "rke2_agent", "rke2_node", "rke2_to")
    option = SimpleNamespace(**dict.fromkeys(names) | values)
    return SimpleNamespace(
        option=option,
        args_source=None,
        getoption=lambda name: getattr(option, name[2:].replace("-", "_")),
    )


def test_the_named_hosts_form_a_cluster_with_a_log_of_its_own():
    cluster = build_new_cluster(configure(rke2_server=["root@one"], rke2_agent=["two"]))
    assert cluster.name == "one-preflight"
    logins = [(node.name, node.login.alias, node.machine_id) for node in cluster.nodes]
    assert logins == [("one", "root@one", None), ("two", "two", None)]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"rke2_server": ["one,two"]}, "Repeat the option for each host"),
        ({"rke2_server": [""]}, "expected one SSH alias"),
        ({"rke2_server": ["one"], "rke2_agent": ["root@one"]}, "one is named twice"),
        ({"ssh": "one", "rke2_agent": ["one"]}, "one is named twice"),
        ({"ssh": "one"}, "name the hosts that will join"),
        ({"rke2_agent": ["one"]}, "add --ssh SERVER"),
        ({"rke2_server": ["one"], "inventory": "cluster.yaml"}, "or with an inventory"),
        ({"rke2_server": ["one"], "rke2_node": ["two"]}, "--server A --server B"),
        ({"rke2_server": ["one"], "rke2_to": "1.36"}, "--to: expected an RKE2 version"),
    ],
)
def test_wrong_options_are_refused(values, message):
    with pytest.raises(pytest.UsageError, match=message):
        build_new_cluster(configure(**values))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_a_file_reads_the_same_however_an_editor_has_saved_it(tmp_path, encoding, line_end):
    path = tmp_path / "config.yaml"
    path.write_bytes(SETTINGS.replace("\n", line_end).encode(encoding))
    name, file = read_node_config(f"admin@one={path}", ["one"])
    assert (name, parse_yaml_file(file).entries) == (
        "one",
        parse_yaml_file(PrivateFile("", SETTINGS.encode())).entries,
    )


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-32", "latin-1"])
def test_an_encoding_that_rke2_refuses_is_invalid(tmp_path, encoding):
    path = tmp_path / "config.yaml"
    path.write_bytes(SETTINGS.encode(encoding))
    with pytest.raises(InvalidFileError):
        parse_yaml_file(read_node_config(f"one={path}", ["one"])[1])


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "cannot be read"),
        (b"#" * 300_000, "is larger than 256 KiB"),
        (b"#" * 2_000_000, "is larger than 1 MiB"),
    ],
    ids=["missing", "large", "huge"],
)
def test_a_file_that_cannot_be_used_is_refused(tmp_path, content, message):
    path = tmp_path / "config.yaml"
    if content:
        path.write_bytes(content)
    with pytest.raises(pytest.UsageError, match=message):
        read_node_config(f"one={path}", ["one"])


@pytest.mark.parametrize("value", ["one=token: correct horse", "horse==", "horse=one", "horse"])
def test_a_refused_node_config_is_not_repeated(value):
    with pytest.raises(pytest.UsageError, match=r"^--node-config: .* one\b") as error:
        read_node_config(value, ["one"])
    assert "horse" not in str(error.value)


def test_the_plan_has_requests_for_every_host_and_no_change():
    cluster = build_new_cluster(configure(rke2_server=["one"], rke2_agent=["two"]))
    planner = PlanningClient(cluster)
    plan_preflight(DryRunSandbox(cluster, planner, "preflight"))
    entries = [entry for entry in planner.pop_entries() if isinstance(entry, PlannedRequests)]
    assert not any(entry.change for entry in entries)
    for text in ("/proc/meminfo", "/cacerts", "/v2/"):
        requests = (request for entry in entries for request in entry.requests)
        assert {request.host for request in requests if text in repr(request)} == {"one", "two"}
    assert "/proc/net/snmp" in repr(entries)


def test_the_printed_plan_stores_no_anchor_and_identifies_no_cluster(monkeypatch):
    cluster = build_new_cluster(configure(rke2_server=["one"]))
    stash = pytest.Stash()
    stash[CLUSTER] = cluster
    item = SimpleNamespace(get_closest_marker=lambda _: None, stash=pytest.Stash())
    monkeypatch.setattr(plan, "get_gate_key", lambda _: "preflight")
    config = SimpleNamespace(stash=stash, option=SimpleNamespace(adopt=None, attest=[]))
    text = "\n".join(plan.format_plan(config, [item]))
    assert "/cacerts" in text
    assert not re.search(r"(?m)^ +! |kubectl|xx-|redacted", text)


def test_explain_knows_the_command_and_the_codes_of_both_catalogues(capsys):
    assert catalog.explain(["preflight", "preflight.firewalld", "preflight.server-ca"]) == 0
    output = capsys.readouterr().out
    assert "It changes nothing" in output
    assert output.count(": a finding of the preflight check") == 2


def test_a_users_runbook_may_still_have_a_phase_of_that_name():
    assert not extension._RESERVED_NAME.fullmatch("preflight")
    assert find_run_kind(["preflight.1"]) is None


@pytest.mark.thorough
def test_the_runbooks_bare_machines_pass_and_the_log_keeps_its_status(tmp_path):
    pass_all_before(tmp_path, Phase.B)
    before = LogReader(tmp_path / "lab", "").read()
    result = begin("preflight", "--lab", f"--reports={tmp_path}", "--json", is_command=True)()
    assert result.status == 0, result.text
    document = json.loads(result.screen)
    assert (document["status"], document["findings"]) == ("PASS", [])
    assert document["left_out"][0]["portion"].startswith("the settings and the join for rke-cp01")
    (report,) = tmp_path.glob("lab/*-preflight.html")
    assert "no obstacle was found on 6 hosts" in report.read_text()
    after = LogReader(tmp_path / "lab", "").read()
    assert after.current.records == before.current.records
    assert after.checks == before.checks


@pytest.mark.parametrize(
    ("untested", "expected"),
    [(10, "16 of 16 are open, and 10 more could not be tested"), (0, "16 of 16 are open")],
)
def test_untested_paths_are_not_counted_as_closed(untested, expected):
    record = SimpleNamespace(facts={"paths": 16, "untested_paths": untested, "open_paths": 16})
    assert describe_passed_preflight([record])[1]["paths"] == [expected]


@pytest.mark.thorough
def test_each_unusable_host_gets_one_card_and_the_others_are_still_checked(tmp_path):
    memory = {"host": "rke-platform03", "path": "/proc/meminfo", "text": "MemTotal: 900000 kB\n"}
    faults = [
        {"ssh-refused": {"host": "rke-cp03"}},
        {"sudo-denied": {"host": "rke-platform01"}},
        {"path-removed": {"host": "rke-platform02", "path": "/usr/bin/bash"}},
        {"file-on-host": memory},
    ]
    (tmp_path / "faults.yaml").write_text(json.dumps({"name": "unusable hosts", "faults": faults}))
    (tmp_path / "bad.yaml").write_text("tls-san: [a\n")
    hosts = [f"--server=rke-cp0{n}" for n in "123"] + [f"--agent=rke-platform0{n}" for n in "123"]
    options = [*hosts, "--node-config=rke-cp02=bad.yaml"]
    arguments = ["preflight", *options, "--lab", "--scenario=faults.yaml", "--reports=reports"]
    result = begin(*arguments, cwd=tmp_path, is_command=True)()
    assert result.status == 1, result.text
    cards = re.findall(r"(?m)^(FAIL|UNKNOWN|WARN)  (\S+)  .*?(rke-\w+)", result.text)
    assert cards == [
        ("WARN", "preflight.small-host", "rke-platform03"),
        ("FAIL", "preflight.invalid-file", "rke-cp02"),
        ("UNKNOWN", "preflight", "rke-cp03"),
        ("UNKNOWN", "preflight", "rke-platform01"),
        ("UNKNOWN", "preflight", "rke-platform02"),
    ], result.text
    assert f"rke2-acceptance preflight {' '.join(options)} --lab" in result.text
    assert has_reached_no_cluster(tmp_path / "reports" / "lab-rke-cp01-preflight")
