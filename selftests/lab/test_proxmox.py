"""The lab's qm: trees and texts as Proxmox VE's source makes them; nobody has a capture of it."""

from rke2_acceptance.components.preconditions.first_start import (
    SERVER_DATA_DIRECTORY,
    parse_directory_birth_time,
)
from rke2_acceptance.components.preconditions.proxmox import (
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
    said = ask(world_at("0"), FIRST, "sudo -n qm listsnapshot 8011")
    # The second machine's is seven seconds after the bastion's and the gateway's: 10:10:14 UTC.
    assert said.out == (
        "`-> pre-rke2-apply              2026-11-30 12:10:14     no-description\n"
        " `-> current                                            You are here!\n"
    )
    assert (said.rc, said.err, said.known) == (0, "", True)
    assert parse_snapshot_names(said.out) == (SNAPSHOT_NAME,)


def test_the_time_of_a_snapshot_is_a_number_beside_others():
    world = world_at("c", ("vm-snapshot-incomplete", "rke-cp01"), ("vm-snapshot-late", "rke-cp02"))
    said = ask(world, FIRST, f"{CONFIG} | grep -E '^(snapstate|snaptime):'")
    assert parse_snapshot_detail(said.out).state == "prepare"
    assert "cores: 4" in ask(world, FIRST, CONFIG).out
    late = ask(
        world, "ns3226939", f"sudo -n qm config 8012 --snapshot {SNAPSHOT_NAME} | grep ^snaptime:"
    )
    assert parse_snapshot_detail(late.out).taken > get_first_server_start_time(world.seed)


def test_only_its_own_vms_are_known_and_only_to_root():
    world = world_at("c", ("vm-snapshot-missing", "rke-cp01"), ("vm-elsewhere", "rke-cp02"))
    gone = ask(world, "ns3226939", "sudo -n qm listsnapshot 8012")
    assert gone.rc == 2
    assert gone.err == (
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


def test_the_servers_folder_is_as_old_as_the_first_start():
    line = f"sudo -n stat -c '%W %F' {SERVER_DATA_DIRECTORY}"
    assert ask(world_at("0"), "rke-cp01", line).rc == 1
    world = world_at("g")
    assert parse_directory_birth_time(
        ask(world, "rke-cp01", line).out
    ) == get_first_server_start_time(world.seed)
