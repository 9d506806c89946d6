"""No output advises dropping a database or a member unless other servers have the data.

Every such repair is tried in every state of etcd in which it could destroy the cluster.
"""

import re
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import msgspec
import pytest

from rke2_acceptance.cluster.inventory.access import ApiLogin
from rke2_acceptance.cluster.queries.finding_catalog import list_repair_steps
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.known_causes import get_cause
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.repairs import Precondition
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.components.etcd.clusters import CHECK_THE_CLUSTER, MAY_DROP_MEMBER
from rke2_acceptance.components.etcd.etcd import Member
from rke2_acceptance.components.etcd.leftovers import LeftoverMember
from rke2_acceptance.operations.diagnosis.repair_filter import filter_findings
from rke2_acceptance.operations.health.checks import etcd, removed_members
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.health.registry import require_health_check, with_path_lookups
from rke2_acceptance.operations.preflight import join
from rke2_acceptance.operations.roll_checks import replacement, skips
from rke2_acceptance.procedures.gates import select_procedure
from rke2_acceptance.records.applylog.health.results import get_findings
from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.monitoring import publish
from rke2_acceptance.records.monitoring.result import build_result
from rke2_acceptance.records.monitoring.state import MonitoringState, update_findings
from rke2_acceptance.records.report.console import format_status_lines
from rke2_acceptance.records.report.health.cards import build_health_cards
from rke2_acceptance.records.report.health.page import render_health_page
from rke2_acceptance.records.report.layout import format_card
from rke2_acceptance.session.examining import Examiner
from rke2_acceptance.session.outcomes import GateAttempt
from selftests.operations.health.harness import delete, fault
from selftests.operations.health.test_outages import remove_member
from selftests.operations.rolls.harness import serve_roll
from selftests.passed import NODES
from selftests.project.test_data_loss_census import MEASURED_CAUSES, can_lose_data
from selftests.records.applylog.log_builder import IDENTITY, LogBuilder

pytestmark = pytest.mark.thorough

FIRST = "rke-cp01"
PEER = "rke-cp02"
SERVER = "rke-cp03"
REMOVAL = 'level=fatal msg="This node has been removed from the cluster - please restart rke2"\n'
FOUNDING = 'level=info msg="Starting etcd for new cluster, cluster-reset=false"\n'
REMOVED = [*remove_member(SERVER), fault("start-fails", node=SERVER, journal=REMOVAL)]
FOUNDED = [
    fault("etcd-member-missing", node=FIRST),
    fault("unit-logs", node=FIRST, journal=FOUNDING),
]


def share_cluster_id(world):
    """etcd derives the ID from the founder's address, and `--cluster-reset` keeps it."""
    for cluster in world.etcd:
        cluster.id = world.etcd[0].id


STATES = {
    "split": [*REMOVED, *FOUNDED, share_cluster_id],
    "an empty cluster answers alone": [*REMOVED, *remove_member(PEER)],
    "lost quorum": [*REMOVED, fault("etcd-member-down", node=PEER)],
    "an unreachable server": [*REMOVED, fault("ssh-refused", host=PEER)],
    "only a kubeconfig": REMOVED,
}
ABOUT_CLUSTERS = {*MAY_DROP_MEMBER, Precondition.OTHER_SERVERS_VOTE}
NOW = datetime.now(UTC)


def create_context(lab, check, state=""):
    cluster = lab.cluster
    if state == "only a kubeconfig":
        cluster = replace(cluster, api_login=ApiLogin("https://api.example", "kubectl"))
    return HealthContext.without_history(cluster, lab.client, check)


def describe_taken_name(lab):
    """Return preflight's finding for a new machine that has the name of a server."""
    machine = SimpleNamespace(
        settings={},
        identity={"name": SERVER, "id": "another machine"},
        startup=SimpleNamespace(locate=lambda _: "config.yaml"),
        address="192.0.2.9",
        has_settings=True,
    )
    rule = join.check_name_is_free(lab.cluster, machine)
    requests = next(rule)
    responses = lab.client.send(requests)
    finding = rule.send([responses[request] for request in requests])
    return finding.copy_with(code=f"preflight.{finding.code}", where="new-server")


def list_helm_repairs():
    """Return a finding with each repair that deletes or rolls back a Helm release's record."""
    causes = [get_cause(name) for name in MEASURED_CAUSES if "etcd" not in name]
    return [Finding("stuck", fix=cause.list_steps()) for cause in causes]


def list_repairs(lab):
    """Return a finding with each repair that drops a database, a member or a server's Node."""
    ctx = with_path_lookups(create_context(lab, "H10"))
    node = lab.cluster.node(SERVER)
    roll = lab.build_context(node=SERVER)
    leftover = LeftoverMember(Member(0xABC, (), "old"), responds=False, is_removable=True)
    repairs = [get_cause(name).list_steps() for name in MEASURED_CAUSES if "etcd" in name]
    causes = dict.fromkeys(step for repair in repairs for step in repair if can_lose_data(step))
    steps = [
        # Without their effects, nothing but their preconditions can withhold these steps.
        *([Fix(step, requires=step.requires)] for step in causes),
        skips._list_removal_steps(SERVER),
        run_query(roll.client, replacement._describe_wipe(roll)),
        [replacement._declare_removal(roll, f"kubectl delete node {SERVER}")],
    ]
    return [
        removed_members._describe_rejoin(ctx, node, lab.cluster.node(FIRST)),
        etcd._describe_leftover(ctx, leftover, Finding("extra", code="H10.member")),
        describe_taken_name(lab),
        *(Finding("broken", where=SERVER, fix=fix) for fix in steps),
    ]


def filter_repairs(lab, findings, state="", unconfirmed=()):
    """Return the steps that are left if all else is confirmed that is not about the clusters."""
    ctx = with_path_lookups(create_context(lab, "H10", state))
    filtered = filter_findings(findings, ctx, set(Precondition) - {*ABOUT_CLUSTERS, *unconfirmed})
    return [" ".join(list_repair_steps(finding)) for finding in filtered]


def run_check(lab, check, directory, state=""):
    """Run and examine one check with an empty cache, and return its record."""
    lab.client.clear_cache()
    ctx = create_context(lab, check, state)
    verdict = Verdict.PASS
    try:
        require_health_check(ctx)
    except (CheckFailedError, InconclusiveError) as error:
        verdict = Verdict.FAIL if isinstance(error, CheckFailedError) else Verdict.UNKNOWN
        run = SimpleNamespace(
            cluster=ctx.cluster,
            client=lab.client,
            graph=select_procedure().expand(NODES),
            ledger=SimpleNamespace(folder=directory, run="1", read=LogState),
        )
        gate = SimpleNamespace(id=check, phase="health")
        Examiner(run).explain_failure(GateAttempt(gate, None, check, NOW, facts=ctx.facts), error)
    return GateRecord(check, None, verdict, "", NOW, 0.0, facts=ctx.facts, run="1")


def render_outputs(records, monkeypatch):
    """Return the console, the JSON, the page and the webhook's message for these records."""
    log = LogState()
    cards = build_health_cards(records, log)
    selected = {record.gate: record for record in records}
    result = build_result(selected, cluster="lab", exit_code=1, started=NOW)
    messages = []
    monkeypatch.setattr(publish, "post_message", lambda _url, text: messages.append(text))
    publish._notify_changes(
        "", result, MonitoringState("lab", "", open=update_findings({}, result))
    )
    outputs = {
        "console": "\n".join(line for card in cards for line in format_card(card, None)),
        "json": msgspec.json.encode(result).decode(),
        "page": render_health_page(
            "1",
            log,
            records,
            cards,
            at=NOW,
            head=SimpleNamespace(seq=1, digest="0" * 64, hash="0" * 64),
        ),
        "webhook": "\n".join(messages),
    }
    return {name: re.sub(r"\s+", " ", text) for name, text in outputs.items()}


@pytest.mark.parametrize("state", STATES)
def test_no_repair_loses_data_without_its_precondition(tmp_path, monkeypatch, state):
    with serve_roll(tmp_path) as lab:
        repairs = list_repairs(lab)
        lab.apply(*STATES[state])
        lab.client.clear_cache()
        assert list(filter(can_lose_data, filter_repairs(lab, repairs, state))) == []
        helm = list_helm_repairs()
        busy = filter_repairs(lab, helm, state, [Precondition.INSTALLER_IS_IDLE])
        assert list(map(can_lose_data, busy)) == [False, False]
        # These only change what the API that has answered stores, so they need no majority.
        idle = filter_repairs(lab, helm, state)
        assert list(map(can_lose_data, idle)) == [state != "split"] * 2
        checks = ["H16"] if state == "only a kubeconfig" else ["H8", "H10", "H13"]
        records = [run_check(lab, check, tmp_path, state) for check in checks]
    for selected in (records, *([record] for record in records)):
        outputs = render_outputs(selected, monkeypatch)
        assert [name for name, text in outputs.items() if can_lose_data(text)] == []
    if state == "lost quorum":
        assert "restore before" in render_outputs(records, monkeypatch)["console"]


def test_a_server_whose_node_was_deleted_is_told_once_what_to_check_first(tmp_path):
    with serve_roll(tmp_path) as lab:
        lab.apply(*REMOVED, delete("Node", name=SERVER))
        records = [run_check(lab, check, tmp_path) for check in ("H10", "H13")]
    for selected in (records, records[:1], records[1:]):
        (card,) = build_health_cards(selected, LogState())
        (notice,) = (step for step in card.rows["fix"] if "is not shown" in step)
        assert notice.endswith(CHECK_THE_CLUSTER)


def test_a_server_that_a_healthy_cluster_has_removed_gets_its_steps(tmp_path, monkeypatch):
    with serve_roll(tmp_path) as lab:
        repairs = list_repairs(lab)
        lab.apply(*REMOVED)
        lab.client.clear_cache()
        assert [text for text in filter_repairs(lab, repairs) if not can_lose_data(text)] == []
        records = [run_check(lab, check, tmp_path) for check in ("H10", "H13")]
    for record in records:
        outputs = render_outputs([record], monkeypatch)
        assert all(can_lose_data(outputs[name]) for name in ("console", "json", "page"))


@pytest.mark.parametrize(
    ("state", "advice"), [("split", "snapshot of each"), ("lost quorum", "restore before")]
)
def test_status_drops_the_steps_to_rejoin_that_an_earlier_run_stored(tmp_path, state, advice):
    story = LogBuilder().bind()
    with serve_roll(tmp_path) as lab:
        for check, changes in (("H13", REMOVED), ("H10", STATES[state][len(REMOVED) :])):
            lab.apply(*changes)
            record = run_check(lab, check, tmp_path)
            entries = [{"code": row.code, "seen": row.observed} for row in get_findings(record)]
            fields = replace(record, found={"findings": entries}).to_fields()
            story.add(LineKind.CHECK, run=check, identity=IDENTITY, **fields)
            status = " ".join("\n".join(format_status_lines(story.log, NOW, show_all=True)).split())
            assert not can_lose_data(status)
    assert advice in status


@pytest.mark.parametrize("changes", [[], [share_cluster_id]], ids=["two IDs", "one ID"])
def test_two_clusters_get_one_card_with_the_contents_of_each(tmp_path, changes):
    with serve_roll(tmp_path) as lab:
        lab.apply(*FOUNDED, *changes)
        records = [run_check(lab, check, tmp_path) for check in ("H8", "H10")]
        # The replacement of the first server has already chosen the cluster of the others.
        roll = lab.build_context(node=FIRST)
        wipe = Finding(
            "new", where=FIRST, fix=run_query(roll.client, replacement._describe_wipe(roll))
        )
        assert filter_findings([wipe], roll) == [wipe]
    (card,) = build_health_cards(records, LogState())
    assert "there are 2 etcd clusters" in card.headline
    first, others, founding = card.rows["observed"]
    assert re.match(r"rke-cp01: cluster \w+, 1 member, \d+ namespaces, \d Nodes", first)
    assert re.match(r"rke-cp02, rke-cp03: cluster \w+, 2 members", others)
    for line in (first, others):
        assert re.search(r"; revision [\d,]+, last write \d{4}-\d\d-\d\d [\d:]{8}Z$", line)
    assert founding == f"journal of rke-cp01: {FOUNDING.strip()}"
    snapshots = [step for step in card.rows["fix"] if step.endswith("etcd-snapshot save")]
    assert [step.partition(":")[0] for step in snapshots] == ["on rke-cp01", "on rke-cp02"]
