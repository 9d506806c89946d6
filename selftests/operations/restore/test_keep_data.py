"""`restore before --keep-data` restores the newest surviving database, or says why it does not."""

import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.components.backup.member_database import DatabasePosition, RecordedMember
from rke2_acceptance.lab.api.objects import format_micro_timestamp
from rke2_acceptance.lab.components.etcd import membership
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.components.restore.snapshots import build_snapshot
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.injected_faults import ClusterResetOutcome
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.decision import choose_next
from rke2_acceptance.operations.restore.state import Observation
from rke2_acceptance.operations.restore.survivors import UNREADABLE_INDEX, check_copy_is_current
from selftests.operations.restore.harness import FIRST, SECOND, SERVER_DIR, THIRD, WITHOUT_API

DATABASE = f"{SERVER_DIR}/db/etcd/member/snap/db"
ACCEPTED = WITHOUT_API | {"off-majority": "they have burnt"}
five_servers = pytest.mark.parametrize("lab", ["hardened"], indirect=True)


def write(lab, name):
    """Store a Lease that is later than all others, as the members that have quorum would."""
    store = lab.world.get_cluster_store(lab.world.etcd[0])
    renewed_at = datetime.now(UTC) + timedelta(hours=1, seconds=store.version)
    metadata = {"name": name, "namespace": "kube-system", "uid": name}
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
    lab.call(store.put, lease | {"spec": {"renewTime": format_micro_timestamp(renewed_at)}})


def has_object(lab, name):
    return bool(lab.world.get_cluster_store(lab.world.etcd[0]).get("Lease", "kube-system", name))


def power_off(lab, *names):
    """Take the servers away at once, and return the options that declare them off."""
    for name in names:
        lab.call(setattr, lab.world.hosts[name], "link", LinkState.DOWN)
    for name in names:
        lab.on(name, "rke2-killall.sh")
    lab.pass_time()
    return {"off": dict.fromkeys(names, "it has burnt"), "accepted": ACCEPTED}


def keep(lab, **options):
    return lab.before(**{"snapshot": "", "server": "", "keeps_data": True} | options)


def begin(lab, **options):
    result = keep(lab, **options)
    assert not result.failures, result.text
    return lab.workspace.load()


@pytest.mark.thorough
def test_the_pods_of_a_destroyed_first_server_are_replaced(lab):
    destroyed = power_off(lab, FIRST, THIRD)["off"]
    begin(lab, destroyed=destroyed, accepted=WITHOUT_API)
    deletion = lab.advance("delete-node")
    assert "add it to the inventory" not in deletion.text
    lab.obey(deletion)
    lab.finish()


def require_refusal(lab, message, **options):
    result = keep(lab, **options)
    assert message in result.failures.get("snapshot", ""), result.text
    assert not (lab.workspace.load() and lab.workspace.load().is_checked)
    assert not list(lab.directory.glob("*.part"))
    return result


def get_member(lab, name):
    return lab.world.etcd[0].list_members_on(name)[0]


def change_database(lab, name, **changes):
    member = get_member(lab, name)
    member.final_state = replace(member.final_state, **changes)


def advance_database(lab, name, count=100):
    change_database(lab, name, index=get_member(lab, name).final_state.index + count)


def leave_two_of_five(lab):
    """Return a server that lags, one that has the last write, and the options for the others."""
    lagging, newest, *lost = (node.name for node in lab.cluster.etcd_nodes)
    lab.disconnect(lagging)
    write(lab, "last-write")
    options = power_off(lab, *lost)
    lab.call(setattr, lab.world.hosts[lagging], "link", LinkState.UP)
    return lagging, newest, options


@pytest.mark.thorough
def test_the_last_write_survives_and_the_lost_servers_rejoin(lab):
    write(lab, "last-write")
    options = power_off(lab, FIRST, THIRD)
    result = keep(lab, **options)
    assert not result.failures, result.text
    assert f"The last Lease renewal in the database of {SECOND} was at" in result.text
    (copy,) = lab.directory.glob("kept-data-*")
    assert copy.stat().st_mode & 0o777 == 0o600
    assert lab.advance().headline == "No action is left."
    assert len(lab.world.etcd) == 2
    assert has_object(lab, "last-write")
    for name in options["off"]:
        lab.call(setattr, lab.world.hosts[name], "link", LinkState.UP)
    lab.obey(lab.step("next", back=(FIRST, THIRD)))
    lab.finish()


def test_it_is_refused_while_etcd_has_quorum(lab):
    options = power_off(lab, THIRD)
    require_refusal(lab, "etcd has quorum", **options)
    for name in (FIRST, SECOND):
        lab.world.hosts[name].processes -= {"kube-apiserver"}
    require_refusal(lab, "etcd has quorum", **options)


def test_it_is_refused_if_a_server_is_only_unreachable(lab):
    power_off(lab, SECOND, THIRD)
    result = require_refusal(lab, "no database is copied", off={THIRD: "burnt"}, accepted=ACCEPTED)
    assert f"the state of {SECOND} is not known" in result.failures["nodes"]


def test_every_other_acceptance_is_still_required(lab):
    options = power_off(lab, SECOND, THIRD)
    assert keep(lab, off=options["off"]).failures.keys() >= {"off-majority", "quorum", "loss"}


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda content: content[:8192] + bytes(4096) + content[12288:], "contains only zeros"),
        (lambda content: bytes(8192) + content[8192:], "its header is destroyed"),
        (lambda content: content[:20000], "truncated"),
        (lambda content: content[:-20000], "truncated"),
    ],
    ids=["page", "header", "most", "end"],
)
def test_a_damaged_database_is_refused(lab, damage, message):
    options = power_off(lab, SECOND, THIRD)
    files = lab.world.hosts[FIRST].files
    files.add_file(DATABASE, damage(files.read(DATABASE)))
    assert "--snapshot=FILE" in require_refusal(lab, message, **options).text


def test_a_tombstone_is_refused(lab):
    options = power_off(lab, SECOND, THIRD)
    lab.on(FIRST, f"touch {SERVER_DIR}/db/etcd/tombstone")
    require_refusal(lab, "has a tombstone", **options)


@pytest.mark.parametrize("is_running", [True, False])
def test_a_learner_is_refused(lab, is_running):
    get_member(lab, FIRST).learner = True
    options = power_off(lab, SECOND, THIRD)
    if not is_running:
        lab.on(FIRST, "rke2-killall.sh")
    require_refusal(lab, "is a learner", **options)


def test_a_member_that_has_applied_its_own_removal_is_refused(lab):
    options = power_off(lab, SECOND, THIRD)
    lab.on(FIRST, "rke2-killall.sh")
    change_database(lab, FIRST, members=[get_member(lab, SECOND), get_member(lab, THIRD)])
    require_refusal(lab, "does not list it as a member", **options)


def test_a_corrupt_alarm_is_refused(lab):
    lab.world.etcd[0].alarm = "CORRUPT"
    require_refusal(lab, "CORRUPT alarm", **power_off(lab, SECOND, THIRD))


def test_a_wrong_token_is_refused(lab):
    lab.token.write_text("another-token")
    require_refusal(lab, "token", **power_off(lab, SECOND, THIRD))


def test_it_is_refused_without_a_database(lab):
    lab.destroy_data(FIRST, SECOND, THIRD)
    require_refusal(lab, "it has no database", accepted=WITHOUT_API)


def test_a_database_that_changes_during_the_copy_is_refused(lab):
    options = power_off(lab, SECOND, THIRD)
    run_shell = lab.run_shell

    def change_after_copy(host, command, *arguments):
        result = run_shell(host, command, *arguments)
        if command.endswith(f"cat {DATABASE}"):
            advance_database(lab, FIRST)
        return result

    lab.run_shell = change_after_copy
    require_refusal(lab, "changed while it was copied", **options)


def test_a_snapshot_with_later_data_is_preferred(lab):
    options = power_off(lab, SECOND, THIRD)
    files = lab.world.hosts[FIRST].files
    path = f"{SERVER_DIR}/db/snapshots/later"
    tomorrow = (datetime.now(UTC) + timedelta(days=1)).timestamp()
    files.add_file(path, lab.snapshot.read_bytes())
    files.update_entry(path, modified=tomorrow)
    begin(lab, **options)
    write(lab, "last-write")
    files.add_file(path, build_snapshot(lab.world, lab.world.etcd[0]))
    files.update_entry(path, modified=tomorrow)
    require_refusal(lab, "its snapshot later is newer", **options)


@five_servers
def test_the_newer_of_two_survivors_is_kept(lab):
    lagging, newest, options = leave_two_of_five(lab)
    assert begin(lab, **options).server == newest
    require_refusal(lab, f"--server={newest}", server=lagging, **options)
    options["accepted"] = ACCEPTED | {"newer-data": "its disk is failing"}
    assert begin(lab, server=lagging, **options).server == lagging


@pytest.mark.thorough
@five_servers
def test_a_survivor_that_cannot_be_compared_needs_an_acceptance(lab):
    _, newest, options = leave_two_of_five(lab)
    lab.world.hosts[newest].files.add_file(DATABASE, b"")
    require_refusal(lab, "its database may be newer", **options)
    options["accepted"] = ACCEPTED | {"newer-data": "its disk has failed"}
    begin(lab, **options)
    assert "Reset etcd" in lab.advance("reset").headline


def give_other_cluster(lab, name, state):
    """Give a server the database of a cluster that shares only a member's id with the others."""
    lab.on(name, "rke2-killall.sh")
    member = replace(get_member(lab, name), name=f"{name}-0123abcd")
    member.final_state = replace(state, index=10**6, members=[member])
    cluster = EtcdCluster(1, 1, 1, [member], key="other")
    lab.call(membership.create_database, lab.world, lab.world.hosts[name], cluster, member)


@five_servers
def test_a_higher_index_from_before_an_earlier_restore_does_not_count(lab):
    lagging, newest, options = leave_two_of_five(lab)
    give_other_cluster(lab, lagging, get_member(lab, lagging).final_state)
    assert begin(lab, **options).server == newest
    require_refusal(
        lab, "another etcd cluster, which may have run later", server=lagging, **options
    )


@five_servers
def test_a_server_that_has_founded_its_own_cluster_is_not_chosen(lab):
    lagging, newest, options = leave_two_of_five(lab)
    state = get_member(lab, newest).final_state
    objects = [
        item | {"metadata": item["metadata"] | {"uid": "other"}}
        for item in state.objects
        if item["kind"] == "Namespace"
    ]
    write(lab, "latest")
    objects.append(lab.world.objects.get("Lease", "kube-system", "latest"))
    give_other_cluster(lab, lagging, replace(state, objects=objects))
    require_refusal(lab, "belong to different etcd clusters", **options)


def test_a_quorum_that_returns_cannot_be_accepted(lab):
    lab.disconnect(SECOND)
    lab.disconnect(THIRD)
    begin(lab, off={SECOND: "burnt", THIRD: "burnt"}, accepted=ACCEPTED)
    lab.obey(lab.step("next"))
    for name in (SECOND, THIRD):
        lab.call(setattr, lab.world.hosts[name], "link", LinkState.UP)
    lab.pass_time()
    lab.step("next", back=(SECOND, THIRD))
    result = lab.accept("regained-quorum")
    assert "etcd has regained its quorum" in result.text
    assert "--accept" not in result.text
    assert not result.commands
    assert "No restore is open" in lab.advance(step="abandon").headline


@pytest.mark.thorough
@five_servers
@pytest.mark.parametrize(
    ("last_step", "way_out"), [("save-database", "abandon"), ("reset", "replace")]
)
def test_a_database_that_has_become_the_newest_stops_the_restore(lab, last_step, way_out):
    lagging, _, options = leave_two_of_five(lab)
    attempt = begin(lab, **options)
    lab.advance(last_step)
    advance_database(lab, lagging)
    result = lab.step("next")
    assert f"{lagging}: its database is newer than the copy" in result.text
    assert not result.commands
    if way_out == "abandon":
        assert "No restore is open" in lab.advance(step="abandon").headline
        assert lab.world.hosts[lagging].files.exists(DATABASE)
    else:
        assert begin(lab, replaced={attempt.id: "as advised"}, **options).server == lagging
        assert f"Reset etcd to the kept data on {lagging}" in lab.advance("reset").headline


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda lab: advance_database(lab, FIRST), "has changed since it was copied"),
        (lambda lab: lab.world.hosts[FIRST].files.add_file(DATABASE, b""), "cannot be compared"),
    ],
    ids=["advanced", "unreadable"],
)
def test_the_kept_database_is_compared_again_after_the_stop(lab, change, message):
    begin(lab, **power_off(lab, SECOND, THIRD))
    lab.obey(lab.advance("stop"))
    change(lab)
    result = lab.step("next")
    assert message in result.text
    assert not result.commands
    assert "No restore is open" in lab.advance(step="abandon").headline


def build_position(index, *names):
    members = tuple(RecordedMember(id=1, name=name) for name in names or ["kept"])
    return DatabasePosition(index, members, meta=None)


@pytest.mark.parametrize(
    ("seen_before", "position", "message"),
    [
        (5, build_position(10), ""),
        (5, build_position(11), "is newer than the copy"),
        (None, build_position(11), "is newer than the copy"),
        (11, build_position(11), ""),
        (11, build_position(12), "is newer than the copy"),
        (None, build_position(3, "stranger"), "another etcd cluster"),
        (99, build_position(99, "stranger"), ""),
        (5, None, "cannot be read"),
        (UNREADABLE_INDEX, None, ""),
    ],
)
def test_another_stopped_database_must_be_older_or_as_it_was(seen_before, position, message):
    indexes = {FIRST: 10} | ({SECOND: seen_before} if seen_before else {})
    observation = Observation(
        datetime.now(UTC),
        {},
        positions={FIRST: build_position(10)} | ({SECOND: position} if position else {}),
        unreadable_databases={} if position else {SECOND: "it is corrupt"},
    )
    attempt = Attempt(server=FIRST, database_indexes=indexes)
    findings = list(check_copy_is_current(attempt, observation))
    assert [message in finding for finding in findings] == ([True] if message else [])


@pytest.mark.thorough
@pytest.mark.parametrize("next_step", ["upload", "start"])
def test_a_colleague_takes_over_without_the_copy(lab, next_step):
    write(lab, "last-write")
    attempt = begin(lab, **power_off(lab, FIRST, THIRD))
    lab.advance(next_step)
    lab.hand_over()
    for path in lab.directory.glob("kept-data-*"):
        path.unlink()
    assert re.search(f"before --keep-data --server={SECOND}", lab.step("status").text)
    taken_over = begin(lab)
    assert (taken_over.id, taken_over.database_indexes) == (attempt.id, attempt.database_indexes)
    assert lab.advance().headline == "No action is left."
    assert has_object(lab, "last-write")


def test_a_lost_server_that_answers_before_the_reset_is_not_to_be_powered_off():
    attempt = Attempt(id="one", server=FIRST, database_indexes={FIRST: 7})
    observation = Observation(datetime.now(UTC), {}, answering={SECOND: FIRST, THIRD: FIRST})
    (finding,) = choose_next(None, attempt, observation).findings
    assert f"abandon --back={SECOND} --back={THIRD}" in finding.hint
    attempt.has_reset = True
    assert "abandon" not in choose_next(None, attempt, observation).findings[0]


def test_after_a_failed_reset_the_advice_keeps_the_data(lab):
    options = power_off(lab, SECOND, THIRD)
    assert not keep(lab, **options).failures
    attempt = lab.workspace.load()
    lab.world.faults.reset_outcome = ClusterResetOutcome.PATH_GONE
    lab.advance()
    options["replaced"] = {attempt.id: "the reset has failed"}
    refusal = keep(lab, **options).failures["snapshot"]
    assert "has set its database aside" in refusal
    assert f"--snapshot={attempt.snapshot_file}" in refusal
    assert f'--replace="{attempt.id}: REASON"' in refusal
    lab.begin(snapshot=attempt.snapshot_file, **options)
    assert not lab.workspace.load().keeps_data


def set_links(lab, state):
    for name in (SECOND, THIRD):
        lab.call(setattr, lab.world.hosts[name], "link", state)
    lab.pass_time()


def print_reset_and_reconnect_lost_servers(lab):
    """Return the line of the reset, which was printed while the other servers were away."""
    set_links(lab, LinkState.DOWN)
    begin(lab, off={SECOND: "burnt", THIRD: "burnt"}, accepted=ACCEPTED)
    (line,) = lab.advance("reset").commands
    set_links(lab, LinkState.UP)
    return line


@pytest.mark.thorough
def test_a_sighting_by_the_script_alone_holds_back_the_reset(lab):
    line = print_reset_and_reconnect_lost_servers(lab)
    for _ in range(2):
        set_links(lab, LinkState.UP)
        assert "etcd runs on" in lab.try_command(line)[1]
        set_links(lab, LinkState.DOWN)
        assert "has run since the database was copied" in lab.try_command(line)[1]
        assert "local to this workstation" not in lab.step("status").text
        assert f"{SECOND}, {THIRD} ran after" in lab.step("next").failures["action"]
        assert "has run since the database was copied" in lab.try_command(line)[1]
        accepted = lab.accept("lost-writes")
        assert not accepted.failures
        [line] = accepted.commands
        assert "/reset-" in line
    assert lab.try_command(line)[0] == 0


@pytest.mark.thorough
def test_a_colleague_stores_a_local_sighting_with_the_printed_command(lab):
    line = print_reset_and_reconnect_lost_servers(lab)
    own_workspace = lab.workspace
    lab.hand_over()
    assert "store it on the servers now:\ndanger restore next" in lab.step("status").text
    set_links(lab, LinkState.DOWN)
    assert f"The sighting is now stored on {FIRST}" in lab.step("next").text
    assert "local to this workstation" not in lab.step("status").text
    assert "a lost server has run" in lab.try_command(line)[1]
    lab.workspace = own_workspace
    assert f"{SECOND}, {THIRD} ran after" in lab.step("next").failures["action"]
