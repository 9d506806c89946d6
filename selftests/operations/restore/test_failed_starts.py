"""A restore refuses a start that cannot succeed, and shows why RKE2 exits if it does anyway."""

import re
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.requests import NoResponse
from rke2_acceptance.components.nodes.journal import Journal, LogEntry
from rke2_acceptance.components.nodes.start_rules.tokens import (
    check_node_token,
    read_cluster_tokens,
)
from rke2_acceptance.lab.components.nodes import passwd
from rke2_acceptance.lab.model.injected_faults import RejoinOutcome
from rke2_acceptance.operations.diagnosis.examination.failed_start import find_failed_start
from rke2_acceptance.operations.disruption.settings import _may_be_set_by_restore
from rke2_acceptance.operations.restore.actions import Stop, Wait
from rke2_acceptance.operations.restore.after import _has_only_failed_starts
from rke2_acceptance.operations.restore.attempt import (
    DOWNLOAD_DIRECTORY,
    Attempt,
    prepare_directory,
)
from rke2_acceptance.operations.restore.decision import choose_next
from rke2_acceptance.operations.restore.scripts import get_join_url
from rke2_acceptance.session.examining import Examiner
from selftests.operations.restore.harness import (
    AGENT,
    CONFIG,
    FIRST,
    SECOND,
    SERVER_DIR,
    THIRD,
    LabClient,
)
from selftests.operations.restore.test_startup import SECRET, add_settings

SERVERS = (FIRST, SECOND, THIRD)
NEW_TOKEN = f"agent-token: {SECRET}"
STARTING = "Starting rke2-server.service - Rancher Kubernetes Engine v2 (server)..."
EXITED = "rke2-server.service: Main process exited, code=exited, status=1/FAILURE"


def restart(lab, name, unit="rke2-server"):
    """Restart RKE2, and return its unit's state a while later."""
    lab.on(name, f"systemctl restart --no-block {unit}")
    lab.pass_time(10)
    return lab.world.hosts[name].units[f"{unit}.service"]


@pytest.mark.parametrize("text", [NEW_TOKEN, "agent-token-file: /etc/agent-token"])
def test_an_agent_token_that_the_snapshot_lacks_is_refused(lab, text):
    for name in SERVERS:
        lab.on(name, f"echo {SECRET} >/etc/agent-token")
        add_settings(lab, name, text)
    result = lab.before()
    assert result.failures.keys() == {"startup"}
    assert f"remove `{text.partition(':')[0]}` in {CONFIG}.d/50-later.yaml" in result.text
    assert SECRET not in result.text


def test_the_snapshot_s_own_agent_token_is_required(lab, monkeypatch):
    monkeypatch.setattr(passwd, "get_stored_agent_password", lambda _: SECRET)
    lab.take_snapshot()
    assert "its value at the time of the snapshot" in lab.before().failures["startup"]
    lab.on(SECOND, f"echo K10::node:{SECRET} >{SERVER_DIR}/agent-token")
    assert f"on {SECOND}: sudo cat {SERVER_DIR}/agent-token" in lab.before().failures["startup"]
    for name in SERVERS:
        add_settings(lab, name, NEW_TOKEN)
    lab.begin()


@pytest.mark.thorough
@pytest.mark.parametrize("text", ["supervisor-metrics: true", NEW_TOKEN])
def test_a_server_that_comes_back_is_compared_with_the_restored_one(lab, text):
    for name in (FIRST, SECOND):
        add_settings(lab, name, text)
    lab.begin(accepted={"startup": "I know better"})
    attempt = lab.workspace.load()
    attempt.accepted, attempt.unchecked = {}, (THIRD,)
    lab.workspace.save(attempt)
    lab.advance("start")
    lab.on(FIRST, f"rm {SERVER_DIR}/cred/passwd")
    assert text.partition(":")[0] in lab.advance().failures["action"]


def test_a_crash_loop_ends_the_wait_and_its_repair_lets_the_restore_go_on(lab):
    add_settings(lab, FIRST, NEW_TOKEN)
    lab.begin(accepted={"startup": "I know better"})
    lab.obey(lab.advance("start"))
    lab.pass_time(10)
    result = lab.step("next")
    assert "RKE2 exits at every start" in result.text
    assert "cred/passwd newer than datastore" in result.text
    assert not choose_next(lab.cluster, lab.workspace.load(), result.observation).has_failed
    lab.on(FIRST, f"rm {CONFIG}.d/50-later.yaml")
    lab.on(FIRST, re.search(f"on {FIRST}: (sudo mv .*?/server/)(?=[;\\s])", result.text)[1])
    # As on a real host, the next start is some seconds after the last exit.
    lab.world.hosts[FIRST].clock_offset += 2
    lab.pass_time(10)
    lab.finish()
    assert [restart(lab, FIRST).active for _ in range(2)] == ["active", "active"]


def build_journal(*attempts):
    """Return a journal in which each attempt has ended with its message, unless that is empty."""
    texts = []
    for message in attempts:
        texts += [STARTING, f'level=fatal msg="{message}"', EXITED] if message else [STARTING]
    return [LogEntry(float(index), text) for index, text in enumerate(texts)]


@pytest.mark.parametrize(
    ("attempts", "restarts", "is_loop"),
    [
        (["no key 1", "no key 2", "no key 3"], 3, True),
        (["no disk", "no key", "no key", "no key"], 3, True),
        (["no key", "no key"], 2, False),
        (["no key", "no disk", "no key"], 3, False),
        (["no key", "no key", "no key", ""], 3, False),
    ],
)
def test_only_three_exits_with_the_same_line_are_a_loop(attempts, restarts, is_loop):
    failure = find_failed_start(build_journal(*attempts), restarts)
    assert "no key" in failure.describe(FIRST)
    assert failure.is_loop is is_loop


@pytest.mark.parametrize(
    ("first_run", "is_excused"),
    [
        ('level=fatal msg="no key"', True),
        ('level=info msg="rke2 is up and running"\nlevel=fatal msg="no key"', False),
        ('panic: bad page\nlevel=fatal msg="no key"', False),
        ('level=info msg="killed"', False),
    ],
)
def test_after_excuses_only_exits_before_rke2_was_up(first_run, is_excused):
    entries = tuple(LogEntry(1.0, text) for text in first_run.splitlines())
    journal = Journal(FIRST, 0, 9.0, 1, entries, ())
    assert _has_only_failed_starts(journal, 5) is is_excused


def test_a_drill_quotes_the_fatal_line_once(lab):
    lab.on(FIRST, f"echo changed >{SERVER_DIR}/cred/passwd")
    restart(lab, FIRST)
    notices = []
    live = SimpleNamespace(print_notice=notices.append)
    examiner = Examiner(SimpleNamespace(cluster=lab.cluster, client=LabClient(lab), live=live))
    for seconds, count in ((1, 0), (10, 1), (60, 1)):
        examiner.clock = lambda seconds=seconds: seconds
        examiner.quote_failed_starts(lab.cluster.nodes, seconds)
        assert ["newer than datastore" in notice for notice in notices] == [True] * count


def test_the_wait_for_a_start_has_the_limit_of_a_rejoin(lab):
    lab.world.faults.rejoin_outcomes[FIRST] = RejoinOutcome.NEVER_READY
    lab.set_limits(peer_rejoin=600.0)
    lab.begin()
    lab.obey(lab.advance("start"))
    observation = lab.step("next").observation
    attempt = lab.workspace.load()
    assert choose_next(lab.cluster, attempt, observation).seconds_left <= 600
    for run_age, kind in ((5, Wait), (700, Stop)):
        late = replace(observation.nodes[FIRST], start_age=900, run_age=run_age)
        changed = replace(observation, nodes={**observation.nodes, FIRST: late})
        assert isinstance(choose_next(lab.cluster, attempt, changed), kind)


def test_the_directory_for_copies_is_private_and_ignores_itself(tmp_path):
    prepare_directory(tmp_path)
    assert not list(tmp_path.iterdir())
    directory = tmp_path / DOWNLOAD_DIRECTORY
    prepare_directory(directory)
    assert (directory / ".gitignore").read_text() == "*\n"
    assert directory.stat().st_mode & 0o777 == 0o700


def test_the_server_that_a_restore_has_set_is_no_pending_change(lab):
    for node in lab.cluster.nodes:
        url = get_join_url(lab.cluster, Attempt(server=FIRST), node)
        assert _may_be_set_by_restore(lab, url)
    assert not _may_be_set_by_restore(lab, "https://old-endpoint.example.com:9345")


def test_a_start_without_an_exit_has_not_failed():
    assert find_failed_start(build_journal(""), 1) is None
    assert find_failed_start([], 1) is None


def test_the_lab_starts_only_once_with_a_new_agent_token(lab):
    add_settings(lab, SECOND, NEW_TOKEN)
    assert restart(lab, SECOND).active == "active"
    ctx = lab.build_context(None, None)
    server = lab.cluster.node(SECOND)
    tokens = run_query(ctx.client, read_cluster_tokens(ctx, [server]))
    changed, started = run_query(
        ctx.client, collect_findings(check_node_token(ctx, tokens, server))
    )
    assert "remove `agent-token`" in changed
    assert "its next start would exit" in started
    unit = restart(lab, SECOND)
    assert unit.active == "activating"
    assert unit.restarts


@pytest.mark.thorough
def test_moving_the_file_aside_does_not_repair_a_new_agent_token(lab):
    def check():
        ctx, server = lab.build_context(None, None), lab.cluster.node(SECOND)
        tokens = run_query(ctx.client, read_cluster_tokens(ctx, [server]))
        return run_query(ctx.client, collect_findings(check_node_token(ctx, tokens, server)))

    for name in SERVERS:
        add_settings(lab, name, NEW_TOKEN)
        restart(lab, name)
    (started,) = check()
    lab.on(SECOND, re.search("sudo mv .*/server/", started.hint)[0])
    assert [finding.level for finding in check()] == ["FAIL"]
    lab.on(SECOND, f"rm {CONFIG}.d/50-later.yaml")
    assert [finding.level for finding in check()] == ["WARN"]
    assert [restart(lab, SECOND).active for _ in range(2)] == ["active", "active"]
    assert not check()


def test_the_lab_rejects_only_an_agent_without_its_node_password(lab):
    for name in (AGENT, SECOND):
        lab.on(name, "rm /etc/rancher/node/password")
    assert restart(lab, SECOND).active == "active"
    unit = restart(lab, AGENT, "rke2-agent")
    assert (unit.active, unit.restarts) == ("activating", 0)


@pytest.mark.parametrize(("lost_replies", "goes_on"), [(1, True), (2, False)])
def test_one_lost_reply_of_a_starting_server_does_not_end_the_wait(
    lab, monkeypatch, lost_replies, goes_on
):
    lab.world.faults.rejoin_outcomes[FIRST] = RejoinOutcome.NEVER_READY
    lab.set_limits(peer_rejoin=600.0)
    lab.begin()
    lab.obey(lab.advance("start"))
    send = LabClient.send_uncached
    remaining = [lost_replies]
    decisions = []

    def lose_replies(client, request):
        if (
            remaining[0]
            and "observe.sh" in getattr(request, "command", "")
            and request.host == FIRST
        ):
            remaining[0] -= 1
            return NoResponse(request, "a command timed out", datetime.now(UTC), 0)
        return send(client, request)

    def poll_once(decide, _until, **_limits):
        monkeypatch.setattr(LabClient, "send_uncached", lose_replies)
        decisions.append(decide())

    monkeypatch.setattr(lab, "_wait", poll_once)
    lab.step("next", may_wait=True)
    assert isinstance(decisions[0], Wait) is goes_on


def test_the_server_token_s_long_form_is_another_agent_token(lab):
    for name in SERVERS:
        add_settings(lab, name, f"agent-token-file: {SERVER_DIR}/token")
    assert "remove `agent-token-file`" in lab.before().failures["startup"]


def test_a_peer_s_agent_token_is_checked_again_before_its_start(lab):
    lab.begin()
    lab.advance("start")
    add_settings(lab, SECOND, NEW_TOKEN)
    assert f"{SECOND}: its `agent-token` is not the snapshot's" in lab.advance().failures["action"]
    lab.on(SECOND, f"rm {CONFIG}.d/50-later.yaml")
    lab.finish()


@pytest.mark.parametrize(("names", "is_refused"), [((FIRST,), True), (SERVERS, False)])
def test_a_provider_with_its_own_controller_is_a_critical_setting(lab, names, is_refused):
    for name in names:
        add_settings(lab, name, "cloud-provider-name: harvester")
    failure = lab.before().failures.get("startup", "")
    assert ("remove `cloud-provider-name`" in failure) is is_refused
    assert bool(failure) is is_refused
