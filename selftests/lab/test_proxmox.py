"""Tests of the lab's qm. Its output follows Proxmox VE's source, as no capture exists."""

from rke2_acceptance.components.preconditions.proxmox import (
    SERVER_DATA_DIRECTORY,
    parse_directory_birth_time,
    parse_snapshot_detail,
    parse_snapshot_names,
)
from rke2_acceptance.lab.components.preconditions.proxmox import (
    SNAPSHOT_NAME,
    get_first_server_start_time,
)
from selftests.lab.world import ask, world_at

FIRST = "ns3243421"
CONFIG = f"sudo -n qm config 8011 --snapshot {SNAPSHOT_NAME}"


def test_a_tree_is_aligned_and_in_local_time():
    result = ask(world_at("0"), FIRST, "sudo -n qm listsnapshot 8011")
    # The snapshots are seven seconds apart, and this one follows the bastion's and the gateway's:
    # 10:10:14 UTC.
    assert result.out == (
        "`-> pre-rke2-apply              2026-11-30 12:10:14     no-description\n"
        " `-> current                                            You are here!\n"
    )
    assert (result.rc, result.err, result.known) == (0, "", True)
    assert parse_snapshot_names(result.out) == (SNAPSHOT_NAME,)


def test_qm_config_reports_the_state_and_time_of_a_snapshot():
    world = world_at("c", ("vm-snapshot-incomplete", "rke-cp01"), ("vm-snapshot-late", "rke-cp02"))
    result = ask(world, FIRST, f"{CONFIG} | grep -E '^(snapstate|snaptime):'")
    assert parse_snapshot_detail(result.out).state == "prepare"
    assert "cores: 4" in ask(world, FIRST, CONFIG).out
    late = ask(
        world, "ns3226939", f"sudo -n qm config 8012 --snapshot {SNAPSHOT_NAME} | grep ^snaptime:"
    )
    assert parse_snapshot_detail(late.out).taken > get_first_server_start_time(world.seed)


def test_qm_shows_only_local_vms_and_only_to_root():
    world = world_at("c", ("vm-snapshot-missing", "rke-cp01"), ("vm-elsewhere", "rke-cp02"))
    migrated = ask(world, "ns3226939", "sudo -n qm listsnapshot 8012")
    assert migrated.rc == 2
    assert migrated.err == (
        "Configuration file 'nodes/ns3226939/qemu-server/8012.conf' does not exist\n"
    )
    assert parse_snapshot_names(ask(world, FIRST, "sudo -n qm listsnapshot 8011").out) == (
        f"{SNAPSHOT_NAME}-2",
    )
    assert ask(world, FIRST, CONFIG).err == f"snapshot '{SNAPSHOT_NAME}' does not exist\n"
    assert ask(world, FIRST, "qm listsnapshot 8011").rc == 255
    assert ask(world, "rke-cp01", "sudo -n qm listsnapshot 8011").err == (
        "sudo: qm: command not found\n"
    )
    assert not ask(world, FIRST, "sudo -n qm rollback 8011 x").known


def test_the_server_directory_dates_from_the_first_start():
    line = f"sudo -n stat -c '%W %F' {SERVER_DATA_DIRECTORY}"
    assert ask(world_at("0"), "rke-cp01", line).rc == 1
    world = world_at("g")
    assert parse_directory_birth_time(
        ask(world, "rke-cp01", line).out
    ) == get_first_server_start_time(world.seed)
