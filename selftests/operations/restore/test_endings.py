"""Restores that end with new machines, with lost servers that return, or with an overwrite.

The operator runs only what a step has printed, with a name and reasons in place of placeholders.
"""

import hashlib
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from rke2_acceptance.lab.components.restore import late_boot
from rke2_acceptance.lab.components.rolls.replacement import set_setting
from rke2_acceptance.operations.restore import members
from rke2_acceptance.operations.restore.overwrite import check_cluster_can_be_kept
from selftests.operations.restore.harness import FIRST, SECOND, SERVER_DIR, THIRD, WITHOUT_API
from selftests.operations.restore.test_keep_data import (
    ACCEPTED,
    begin,
    five_servers,
    get_member,
    has_object,
    keep,
    write,
)

PAIR = (SECOND, THIRD)
WAY_BACK = f"restore abandon --back={SECOND} --back={THIRD}"
OVERWRITTEN = "the old servers have overwritten the restored data"


def cut_power(lab, *names):
    """Power the servers off with RKE2 enabled, and return a reason for each."""

    def cut():
        for name in names:
            late_boot.inject_late_boot(lab.world, name)

    lab.call(cut)
    lab.pass_time()
    return dict.fromkeys(names, "it has no power")


def boot(lab):
    lab.call(late_boot.boot_late_servers, lab.world)
    lab.pass_time(10.0)


def join_empty_machine(lab, name, *, is_enabled=True):
    """Boot a machine without any data in place of a server that is off."""
    world = lab.world
    host = world.hosts[name]
    for path in (f"{SERVER_DIR}/db/etcd", "/var/lib/rke2-restore"):
        host.files.remove(path)
    address = world.hosts[lab.workspace.load().server].machine.address
    set_setting(host, "server", f"https://{address}:9345")
    if not is_enabled:
        unit = host.units["rke2-server.service"]
        host.units["rke2-server.service"] = replace(unit, file_state="disabled")
    lab.call(late_boot.boot_late_server, world, name)
    lab.pass_time(10.0)


def list_printed(result, step):
    """Return the command lines of this step that a result has printed."""
    lines = (line for label, line in result.rows if label == "options")
    return [line for line in lines if line.startswith(f"restore {step}")]


def run_printed(lab, line):
    """Run a printed command line of a step."""
    _, step, *words = shlex.split(line)
    statements = {"--accept": "accepted", "--off": "off", "--destroyed": "destroyed"}
    statements["--replace"] = "replaced"
    paths = {"--token-file": "token_file", "--save-to": "save_directory"}
    texts = {"--snapshot": "snapshot", "--server": "server", "--authorize": "authorized_by"}
    options = {}
    for option, _, value in (word.partition("=") for word in words):
        if option in statements:
            options.setdefault(statements[option], {})[value.partition(":")[0]] = "as advised"
        elif option == "--back":
            options["back"] = (*options.get("back", ()), value)
        elif option in paths:
            options[paths[option]] = Path(value)
        else:
            options[texts[option]] = value
    return lab.step(step, **options)


def restore_again(lab, result):
    """Run the downloads and the `before` that a result has printed, and finish that restore."""
    for _, line in result.rows:
        if line.startswith("bash "):
            assert lab.try_command(line)[0] == 0
    (line,) = list_printed(result, "before")
    second = run_printed(lab, line)
    assert not second.failures, second.text
    lab.finish()


def require_one_cluster(lab):
    """Require that every API server is ready and serves the same objects, as the agents do."""
    world = lab.world
    assert all(map(world.is_api_ready, world.control_planes))
    store = world.get_cluster_store(world.etcd[0])
    assert all(world.get_host_store(host) is store for host in world.control_planes)
    assert not world.faults.stale_kubelets
    assert "No restore is open" in lab.step("status").headline


def finish_without_stopping(lab, *names):
    """Finish the restore, and require that no action disturbs these members."""
    for _ in range(20):
        result = lab.step("next")
        assert not result.failures, result.text
        for node, step, *arguments in result.steps:
            assert not (node in names and step in {"stop", "set-aside"})
            assert not (step == "delete-node" and arguments[0] in names)
        if not result.commands:
            break
        lab.obey(result)
        assert lab.world.is_api_ready(lab.world.hosts[FIRST])
    result = lab.step("after")
    assert not result.failures, result.text
    require_one_cluster(lab)


@pytest.mark.thorough
@pytest.mark.parametrize("first_step", ["after", "status", "before"])
def test_empty_machines_that_have_joined_under_the_old_names_are_kept(lab, first_step):
    lost = cut_power(lab, *PAIR)
    begin(lab, off=lost, accepted=ACCEPTED)
    lab.advance()
    for name in PAIR:
        join_empty_machine(lab, name)
    if first_step == "before":
        lab.hand_over()
        result = keep(lab)
        assert not result.failures, result.text
    else:
        options = {"destroyed": lost, "authorized_by": "Lead"} if first_step == "after" else {}
        result = lab.step(first_step, **options)
    assert "power" not in result.text
    finish_without_stopping(lab, *PAIR)
    attempt = lab.workspace.load()
    assert (attempt.off, attempt.destroyed, attempt.restart_round) == ({}, {}, 1)


@pytest.mark.thorough
def test_a_deletion_that_was_printed_before_the_join_is_refused(lab):
    begin(lab, destroyed=cut_power(lab, *PAIR), accepted=WITHOUT_API)
    deletion = lab.advance("delete-node")
    for name in PAIR:
        join_empty_machine(lab, name)
    assert "etcd lists a member" in lab.try_command(deletion.commands[0])[1]
    finish_without_stopping(lab, *PAIR)


@pytest.mark.thorough
def test_no_node_is_deleted_while_the_members_cannot_be_listed(lab):
    begin(lab, destroyed=cut_power(lab, *PAIR), accepted=WITHOUT_API)
    deletion = lab.advance("delete-node")
    join_empty_machine(lab, SECOND)
    lab.on(FIRST, f"rm {SERVER_DIR}/tls/etcd/peer-server-client.crt")
    assert "members cannot be listed" in lab.try_command(deletion.commands[0])[1]


@pytest.mark.thorough
def test_after_can_be_repeated_once_new_machines_have_joined(lab):
    begin(lab, destroyed=cut_power(lab, *PAIR), accepted=WITHOUT_API)
    lab.finish()
    for name in PAIR:
        join_empty_machine(lab, name)
    assert lab.step("next").headline == "No action is left."
    result = lab.step("after")
    assert result.headline == "The cluster is restored.", result.text
    repeated = keep(lab, destroyed=dict.fromkeys(PAIR, "it has no power"), accepted=WITHOUT_API)
    assert "leave it running" in repeated.failures["nodes"]
    assert "power" not in repeated.failures["nodes"]


@pytest.mark.thorough
def test_an_empty_machine_that_has_not_joined_is_not_stopped_once_it_has(lab):
    begin(lab, off=cut_power(lab, *PAIR), accepted=ACCEPTED)
    lab.advance()
    join_empty_machine(lab, SECOND, is_enabled=False)
    result = lab.step("next")
    assert "has not joined the restored etcd yet" in result.text
    assert "power" not in result.text
    stop = lab.step("next", back=(SECOND,))
    lab.on(SECOND, "systemctl start rke2-server")
    assert "joined etcd meanwhile" in lab.try_command(stop.commands[0])[1]
    join_empty_machine(lab, THIRD)
    finish_without_stopping(lab, *PAIR)


def let_the_pair_take_a_write(lab, step, **options):
    """Boot the lost servers, let a step see them, and power them off again."""
    boot(lab)
    write(lab, "late-write")
    result = keep(lab, **options) if step == "before" else lab.step(step, **options)
    assert WAY_BACK in result.text
    assert not result.commands
    cut_power(lab, *PAIR)


def stop_the_survivor(lab, declaration="off"):
    """Begin with two lost servers, and return the options and the printed reset."""
    options = {declaration: cut_power(lab, *PAIR), "accepted": ACCEPTED}
    begin(lab, **options)
    return options, lab.advance("reset")


def require_stop(lab):
    result = lab.step("next")
    assert WAY_BACK in result.text
    assert '--accept="lost-writes: REASON"' in result.text
    assert not result.commands


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("step", "declaration"),
    [("next", "off"), ("abandon", "destroyed"), ("before", "destroyed")],
)
def test_a_sighting_stops_a_colleague_and_the_way_back_keeps_the_write(lab, step, declaration):
    _, reset = stop_the_survivor(lab, declaration)
    let_the_pair_take_a_write(lab, step)
    assert "a lost server has run" in lab.try_command(reset.commands[0])[1]
    require_stop(lab)
    lab.hand_over()
    assert WAY_BACK in lab.step("status").text
    begin(lab)
    require_stop(lab)
    boot(lab)
    lab.obey(run_printed(lab, WAY_BACK))
    assert "No restore is open" in lab.advance(step="abandon").headline
    lab.pass_time(10.0)
    require_one_cluster(lab)
    assert has_object(lab, "late-write")


@pytest.mark.thorough
def test_a_sighting_by_a_colleagues_status_is_stored_there_and_inherited(lab):
    stop_the_survivor(lab)
    lab.hand_over()
    read_shared = "cat /var/lib/rke2-restore/*/shared.json"
    shared = lab.on(FIRST, read_shared)
    let_the_pair_take_a_write(lab, "status")
    assert lab.on(FIRST, read_shared) == shared
    begin(lab)
    require_stop(lab)


@pytest.mark.thorough
def test_lost_writes_counts_only_after_the_latest_sighting(lab):
    stop_the_survivor(lab)
    acceptance = {"accepted": {"lost-writes": "I accept it"}, "authorized_by": "Lead"}
    lab.step("next", **acceptance)
    let_the_pair_take_a_write(lab, "next", **acceptance)
    require_stop(lab)
    assert lab.step("next", **acceptance).commands
    let_the_pair_take_a_write(lab, "next")
    require_stop(lab)
    lab.obey(lab.step("next", **acceptance))
    assert lab.advance().headline == "No action is left."


@pytest.mark.thorough
@pytest.mark.parametrize("is_abandoned", [True, False])
def test_a_later_restore_inherits_the_sighting(lab, is_abandoned):
    options, _ = stop_the_survivor(lab)
    let_the_pair_take_a_write(lab, "next")
    if is_abandoned:
        assert "No restore is open" in lab.advance(step="abandon").headline
    else:
        options["replaced"] = {lab.workspace.load().id: "to be rid of the stop"}
    lab.hand_over()
    begin(lab, **options)
    require_stop(lab)


def overwrite(lab, lost=PAIR, **source):
    """Restore a second time on the first server, and let the old servers boot together."""
    get_member(lab, lab.cluster.etcd_nodes[0].name).id = get_restored_id(lab)
    write(lab, "kept")
    options = {"off": cut_power(lab, *lost), "accepted": ACCEPTED | {"reused-ids": "unplugged"}}
    source = source or {"snapshot": "", "keeps_data": True}
    lab.begin(**options, **source)
    assert lab.advance().headline == "No action is left."
    boot(lab)
    assert lab.world.faults.stale_api_stores
    write(lab, "on-the-old-servers")


def get_restored_id(lab):
    url = f"https://{lab.cluster.etcd_nodes[0].address}:2380"
    return int.from_bytes(hashlib.sha1(url.encode(), usedforsecurity=False).digest()[:8])


@pytest.mark.thorough
@pytest.mark.parametrize("is_colleague", [False, True])
def test_after_an_overwrite_the_printed_restore_brings_the_copy_back(lab, is_colleague):
    overwrite(lab)
    if is_colleague:
        lab.hand_over()
        results = [keep(lab), lab.step("status")]
    else:
        results = [lab.step("after"), lab.step("next", back=PAIR), lab.step("next")]
    for result in results:
        assert OVERWRITTEN in next(iter(result.failures.values())).splitlines()[0]
        assert "power" not in "".join(result.failures.values())
        assert list_printed(result, "before")
    restore_again(lab, results[-1])
    require_one_cluster(lab)
    assert has_object(lab, "kept")
    assert not has_object(lab, "on-the-old-servers")


def keep_the_cluster(lab):
    """Follow `abandon` to its end, and return the servers in the order of their restarts."""
    restarted = []
    for _ in range(20):
        result = lab.step("abandon")
        assert not result.failures, result.text
        if not result.commands:
            break
        servers = [node for node, step, *_ in result.steps if step == "keep-cluster"]
        assert len(servers) <= 1
        restarted += servers
        lab.obey(result)
        assert lab.world.refresh_live_members(lab.world.etcd[0]).has_quorum
    assert "Every write since the reset is lost" in result.text
    require_one_cluster(lab)
    assert has_object(lab, "on-the-old-servers")
    return restarted


@pytest.mark.thorough
@pytest.mark.parametrize("is_colleague", [False, True])
def test_after_an_overwrite_abandon_keeps_the_cluster_that_runs(lab, is_colleague):
    overwrite(lab)
    if is_colleague:
        lab.hand_over()
    assert list_printed(lab.step("status"), "abandon") == ["restore abandon"]
    assert keep_the_cluster(lab) == [FIRST]
    if not is_colleague:
        assert "was abandoned" in lab.step("after").failures["steps"]


@pytest.mark.thorough
@five_servers
def test_a_server_that_has_joined_the_restored_cluster_returns_to_the_old_one(lab):
    first, second, *lost = (node.name for node in lab.cluster.etcd_nodes)
    overwrite(lab, lost)
    assert keep_the_cluster(lab) == [second, first]


@pytest.mark.thorough
def test_the_old_cluster_is_not_offered_after_the_restore_of_a_snapshot(lab):
    overwrite(lab, snapshot=str(lab.snapshot))
    result = lab.step("abandon")
    assert not result.commands
    assert not list_printed(result, "abandon")
    restore_again(lab, result)
    require_one_cluster(lab)


@pytest.mark.thorough
def test_an_overwrite_has_an_exit_if_the_old_servers_are_off_again(lab):
    overwrite(lab)
    cut_power(lab, *PAIR)
    result = lab.step("abandon")
    assert f"etcd cannot spare {FIRST}" in result.text
    assert not result.commands
    assert not list_printed(result, "abandon")
    (line,) = list_printed(result, "before")
    second = run_printed(lab, line)
    assert not second.failures, second.text
    assert lab.advance().headline == "No action is left."


@pytest.mark.thorough
def test_an_overwrite_that_crashes_etcd_is_reported_and_spares_the_old_servers(lab):
    overwrite(lab)
    attempt = lab.workspace.load()
    observation = lab.build_context(attempt, None).observe()
    first = observation.nodes[FIRST]
    crashed = replace(first, members=())
    observation = replace(observation, nodes=observation.nodes | {FIRST: crashed})
    # The database has only the members whose addition etcd applied before it crashed.
    for known in ({FIRST}, {FIRST, THIRD}):
        recorded = tuple(member for member in first.members if member.node in known)
        moment = replace(observation, recorded_members=recorded)
        (finding,) = members.check_servers(attempt, moment)
        assert OVERWRITTEN in finding
        assert members.list_member_nodes(attempt, moment) == {FIRST, *PAIR}
        assert "does not run" in next(check_cluster_can_be_kept(attempt, moment))
    stopped = replace(crashed, unit_state="inactive")
    moment = replace(observation, nodes=observation.nodes | {FIRST: stopped})
    assert not members.is_overwritten(attempt, moment)
