"""Gates, health checks and the gates of a roll judge the same findings in the same way."""

import pickle
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.operations.disruption.acceptances import find_acceptance
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import Roll
from rke2_acceptance.records.applylog.health.results import get_findings, serialize_finding
from rke2_acceptance.records.applylog.record import GateRecord
from selftests.cluster.queries.test_prefetch import EchoClient
from selftests.components.world import wetopi

FAILURE = Finding("the disk is full", where="rke-cp01", hint=Fix("free some space"))
WARNING = Finding("the disk is filling up", where="rke-cp01", level=Level.WARN)
UNKNOWN = Finding("df printed nothing", where="rke-cp02", level=Level.UNKNOWN)


def build_roll_context(**accepted):
    roll = Roll(id="test", kind=RollKind.RESTART, target=None, nodes={}, accepted=accepted)
    return RollContext(wetopi(), EchoClient(), "next.test", state=roll, acceptable=True)


@pytest.fixture(params=["gate", "health", "roll"])
def ctx(request):
    return {
        "gate": Context(wetopi(), EchoClient(), "C.1", datetime.now(UTC), {}),
        "health": HealthContext.without_history(wetopi(), EchoClient(), "mine.py::test_disk"),
        "roll": build_roll_context(),
    }[request.param]


def judge(ctx, *parts):
    try:
        ctx.require(*parts)
    except CheckFailedError as error:
        return "FAIL", str(error)
    except InconclusiveError as error:
        return "UNKNOWN", str(error)
    return "PASS", ""


def yields(ctx):
    yield FAILURE


def returns(ctx):
    return (FAILURE,)


def queries_and_returns(ctx):
    result = yield HostCommand("rke-cp01", "df", 1)
    return (FAILURE,) if result.stdout == b"df" else ()


def queries_and_yields_on_each_node(ctx):
    def check_node(ctx, node):
        result = yield HostCommand(node.name, "df", 1)
        if result.request.host == "rke-cp01":
            yield FAILURE

    return ctx.for_each_node(ctx.cluster.nodes, check_node)


def loses_its_connection(ctx):
    raise InconclusiveError("the host is unreachable")


def fails_and_loses_its_connection(ctx):
    yield FAILURE
    loses_its_connection(ctx)


def warns_and_loses_its_connection(ctx):
    yield WARNING
    loses_its_connection(ctx)


@pytest.mark.parametrize(
    "part",
    [
        yields,
        returns,
        queries_and_returns,
        queries_and_yields_on_each_node,
        fails_and_loses_its_connection,
        pytest.param([FAILURE], id="list"),
        pytest.param(FAILURE, id="one finding"),
        pytest.param(["the disk is full"], id="text"),
    ],
)
def test_every_form_of_a_check_can_fail(ctx, part):
    verdict, message = judge(ctx, loses_its_connection, part, [WARNING, UNKNOWN])
    assert verdict == "FAIL"
    assert "the disk is full" in message
    assert "filling up" not in message


@pytest.mark.parametrize(
    "part",
    [loses_its_connection, warns_and_loses_its_connection, pytest.param([UNKNOWN], id="list")],
)
def test_what_could_not_be_checked_never_passes(ctx, part):
    assert judge(ctx, [], part)[0] == "UNKNOWN"


def test_the_steps_of_a_warning_are_joined_in_one_line(ctx):
    ctx.warn("to replace them:\ndelete a\ndelete b")
    assert ctx.facts["remarks"] == ["to replace them: delete a; delete b"]


def test_a_warning_passes_and_is_recorded(ctx):
    assert judge(ctx, [WARNING]) == ("PASS", "")
    assert ctx.facts["remarks"] == ["rke-cp01: the disk is filling up"]


def test_an_unreachable_node_does_not_hide_the_next_one(ctx):
    def check_node(ctx, node):
        return loses_its_connection(ctx) if node.name == "rke-cp01" else [f"{node.name} is down"]

    verdict, message = judge(ctx, ctx.for_each_node(ctx.cluster.control_planes, check_node))
    assert (verdict, "rke-cp03 is down" in message) == ("FAIL", True)


def test_an_acceptance_covers_a_failure_but_not_what_could_not_be_checked():
    ctx = build_roll_context(**{"next.test": "known"})
    assert judge(ctx, [FAILURE]) == ("PASS", "")
    assert judge(ctx, [FAILURE, UNKNOWN])[0] == "UNKNOWN"
    assert judge(ctx, fails_and_loses_its_connection)[0] == "UNKNOWN"


@pytest.mark.parametrize(
    ("entries", "locations", "is_accepted"),
    [
        (["H16"], [], True),
        (["h16.Cordoned=a"], ["a"], True),
        (["H16=a"], ["b"], False),
        (["H16=a"], ["a", "b"], False),
        (["H16=a", "H16.cordoned=b"], ["a", "b"], True),
        (["H16=ns/pdb-*"], ["ns/pdb-1"], True),
        (["H16=[a]"], ["[a]"], True),
        (["H16=*"], [], False),
        (["H1", "H16.missing"], ["a"], False),
    ],
)
def test_an_acceptance_must_cover_every_location(entries, locations, is_accepted):
    reason = find_acceptance(dict.fromkeys(entries, "known"), ["H16", "H16.cordoned"], locations)
    assert reason == ("known" if is_accepted else None)


def test_a_custom_health_check_gets_codes_that_name_it():
    ctx = HealthContext.without_history(wetopi(), EchoClient(), "mine.py::test_disk")
    findings = ctx.list_findings([Finding("full", where="a", code="disk.full"), "slow"])
    assert {(finding.check, finding.id) for finding in findings} == {
        (ctx.check, f"{ctx.check}.disk-full a"),
        (ctx.check, f"{ctx.check}.finding "),
    }


def test_a_hint_and_its_steps_stay_consistent():
    assert (FAILURE.diagnose, FAILURE.fix) == ((), ("free some space",))
    both = FAILURE.copy_with(diagnose=("df",))
    assert (both.hint, both.fix) == ("df\nfree some space", FAILURE.fix)
    assert isinstance(both.copy_with(fix=()).hint, Diagnose)
    assert both.copy_with(hint="") == "rke-cp01: the disk is full"
    assert Finding(both, where="b").fix == FAILURE.fix


def test_a_finding_keeps_its_form_in_the_log_and_in_a_checkpoint():
    row = {
        "code": "H11.disk",
        "subject": "a",
        "message": "/ is full",
        "level": "WARN",
        "urgency": 2,
        "diagnose": ["df"],
        "fix": ["rm"],
        "waivable_as": [["H11", "b"]],
        "notify": False,
        "waived": True,
    }
    facts = {"results": [row, {"code": 5}]}
    record = GateRecord("H11", None, Verdict.PASS, "", datetime.now(UTC), 0.0, facts=facts)
    (finding,) = get_findings(record)
    assert (finding, finding.urgency) == ("a: / is full; next: df\nrm", Urgency.NODE_DOWN)
    assert serialize_finding(pickle.loads(pickle.dumps(finding))) == row | {"effects": [[]]}
