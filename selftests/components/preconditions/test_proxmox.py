"""Tests of the `qm` and first-start parsers, with output formats from Proxmox VE's source."""

import json
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.cluster import ProxmoxNode
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.components.preconditions.proxmox import (
    SERVER_DATA_DIRECTORY,
    Proxmox,
    SnapshotDetail,
    parse_directory_birth_time,
    parse_namespace_creation_time,
    parse_snapshot_detail,
    parse_snapshot_names,
)
from selftests.components.fuzzing import quick
from selftests.components.world import wetopi

AT = datetime(2026, 8, 30, 12, 0, tzinfo=UTC)
TREE = """\
`-> golden                      2026-08-20 09:00:00     no-description
 `-> pre-rke2-apply             2026-08-29 23:59:59     before phase B
  `-> current                                           You are here!
"""
# A second root, and a name that leaves no room for padding.
BRANCHED = """\
`-> lost_parent                 2026-08-01 00:00:00     no-description
`-> pre-rke2-apply              2026-08-29 23:59:59     pre-rke2-apply-2 2026-01-01 00:00:00 x
 `-> current                                            You are here!
 `-> a-name-of-forty-characters-which-is-most 2026-08-30 00:00:00     \x1b[31mred\x07
"""
PROXMOX = (
    ProxmoxNode("ns3243421", "192.0.2.11", 22, "root"),
    ProxmoxNode("ns3226939", "192.0.2.12", 22, "ops"),
)
CLUSTER = replace(wetopi(), proxmox=PROXMOX)


class CannedClient:
    """A client that returns the first canned output whose key occurs in the command."""

    def __init__(self, **outputs):
        self.outputs = outputs

    def send(self, requests):
        return {request: self._answer(request) for request in requests}

    refresh = send

    def _answer(self, request):
        assert isinstance(request, HostCommand)
        for substring, (stdout, stderr, rc) in self.outputs.items():
            if substring in request.command:
                return CommandResult(request, rc, stdout, stderr, AT, 0.01)
        return NoResponse(request, f"{request.host} is silent", AT, 1.0)


def test_the_tree_is_read_by_its_names():
    assert parse_snapshot_names(TREE) == ("golden", "pre-rke2-apply")
    assert parse_snapshot_names("`-> current                       You are here!\n") == ()
    assert parse_snapshot_names(BRANCHED) == (
        "lost_parent",
        "pre-rke2-apply",
        "a-name-of-forty-characters-which-is-most",
    )


@pytest.mark.parametrize(
    "text",
    [
        "",
        "\n",
        TREE[: TREE.index(" `-> pre")],
        TREE.replace("`-> current", "`-> golden2"),
        TREE.replace("2026-08-29 23:59:59", " " * 19),
        TREE.replace("2026-08-29 23:59:59", "2026-08-29 23:59:591"),
        TREE + TREE.splitlines()[0] + "\n",
        TREE + "  `-> current      You are here!\n",
        "golden               no-parent            no-description\n",
        "NAME TIME\n" + TREE,
        TREE.replace("  `-> current  ", "  `-> current 2026-08-29 23:59:59"),
    ],
)
def test_an_incomplete_tree_is_rejected(text):
    with pytest.raises(ParseError):
        parse_snapshot_names(text)


@pytest.mark.thorough
@quick
@given(st.text())
def test_any_description_is_only_a_description(text):
    line = text.split("\n", maxsplit=1)[0]
    tree = TREE.replace("before phase B", line)
    assert parse_snapshot_names(tree) == ("golden", "pre-rke2-apply")


@quick
@given(st.text(alphabet="`-> prekcunt0129:\n", max_size=80))
def test_any_text_is_parsed_or_rejected(text):
    for parse in (
        parse_snapshot_names,
        parse_snapshot_detail,
        parse_directory_birth_time,
        parse_namespace_creation_time,
    ):
        with suppress(ParseError):
            parse(text)


def test_the_detail_has_the_time_and_the_state():
    taken = datetime(2026, 8, 29, 22, 0, tzinfo=UTC)
    seconds = int(taken.timestamp())
    assert parse_snapshot_detail(f"snaptime: {seconds}\n") == SnapshotDetail(taken, "")
    assert parse_snapshot_detail(f"snapstate: prepare\nsnaptime: {seconds}\n") == SnapshotDetail(
        taken, "prepare"
    )
    for text in ("", "snapstate: delete\n", "snaptime: 0\n", "snaptime: soon\n", "cores: 4\n"):
        with pytest.raises(ParseError):
            parse_snapshot_detail(text)


def test_the_directory_creation_time_is_parsed():
    assert parse_directory_birth_time("1756512000 directory\n") == datetime(2025, 8, 30, tzinfo=UTC)
    for text in ("0 directory\n", "- directory\n", "1756512000 regular file\n", ""):
        with pytest.raises(ParseError):
            parse_directory_birth_time(text)


def test_root_needs_no_sudo_and_no_command_is_sent_twice():
    commands = [
        (request.host, request.command) for request in Proxmox.snapshots.first_requests(CLUSTER)
    ]
    assert ("ns3243421", "qm listsnapshot 8011") in commands
    assert ("ns3243421", "qm listsnapshot 8031") in commands
    assert ("ns3226939", "sudo -n qm listsnapshot 8012") in commands
    assert len(commands) == len(set(commands))
    assert {host for host, _ in commands} == {"ns3243421", "ns3226939", "rke-cp01"}
    assert not any(
        request.stdin or request.secret for request in Proxmox.snapshots.first_requests(CLUSTER)
    )


def test_nothing_is_queried_without_access():
    no_access = replace(CLUSTER, proxmox=())
    assert Proxmox.snapshots.first_requests(no_access) == []
    snapshots = Proxmox(no_access, CannedClient()).snapshots()
    assert (snapshots.vms, snapshots.first_start) == ((), None)


def healthy_outputs():
    return {
        "listsnapshot": (TREE.encode(), b"", 0),
        "qm config": (b"snaptime: 1788048000\n", b"", 0),
        "date": (b"1788091200.0", b"", 0),
        SERVER_DATA_DIRECTORY: (b"1788050000 directory\n", b"", 0),
    }


def test_an_unreachable_node_does_not_hide_the_others():
    snapshots = Proxmox(CLUSTER, CannedClient(**healthy_outputs())).snapshots()
    assert [vm.machine for vm in snapshots.vms] == ["rke-cp01", "rke-cp02", "wetopi-natgw01"]
    assert all(vm.names == ("golden", "pre-rke2-apply") for vm in snapshots.vms)
    assert snapshots.first_start is not None
    assert snapshots.first_start.directory_created == datetime.fromtimestamp(1788050000, UTC)
    assert isinstance(snapshots.first_start.cluster_created, Unknown)


def test_a_file_system_without_creation_times_is_named_as_the_reason():
    outputs = healthy_outputs() | {SERVER_DATA_DIRECTORY: (b"0 directory\n", b"", 0)}
    first_start = Proxmox(CLUSTER, CannedClient(**outputs)).snapshots().first_start
    assert first_start is not None
    assert isinstance(first_start.directory_created, Unknown)
    assert "records no creation times" in first_start.directory_created.reason


def test_a_description_in_another_encoding_is_tolerated():
    latin = TREE.replace("before", "avant\xe9").encode("latin-1")
    snapshots = Proxmox(
        CLUSTER, CannedClient(**healthy_outputs() | {"listsnapshot": (latin, b"", 0)})
    ).snapshots()
    assert snapshots.vms[0].names == ("golden", "pre-rke2-apply")


@pytest.mark.parametrize(
    ("output", "reason"),
    [
        (
            (b"", b"Configuration file 'nodes/ns3243421/qemu-server/8011.conf' does not exist", 2),
            "ns3243421 has no VM 8011, so rke-cp01 cannot be queried there",
        ),
        ((b"", b"ipcc_send_rec[1] failed: Connection refused", 255), "exited with status 255"),
        ((b"", b"bash: line 1: qm: command not found", 127), "could not be started"),
        ((TREE.encode(), b"", 1), "exited with status 1"),
        ((b"", b"", 0), "could not be parsed"),
    ],
)
def test_an_error_is_never_the_absence_of_a_snapshot(output, reason):
    snapshots = Proxmox(
        CLUSTER, CannedClient(**healthy_outputs() | {"listsnapshot": output})
    ).snapshots()
    assert isinstance(snapshots.vms[0].names, Unknown)
    assert reason in snapshots.vms[0].names.reason


ABSENT = f"stat: cannot statx '{SERVER_DATA_DIRECTORY}': No such file or directory\n".encode()
UNIT = (
    "Id=rke2-server.service\nLoadState={load}\nActiveState={active}\nSubState=dead\nResult=success\n"
    "NRestarts=0\nUnitFileState=\nExecMainStartTimestamp={started}\n"
)


@pytest.mark.parametrize(
    ("active", "started", "never_ran"),
    [
        ("inactive", "", True),
        ("failed", "", True),
        ("inactive", "Sun 2026-08-30 01:00:00 UTC", False),
        ("activating", "", False),
    ],
)
def test_a_missing_directory_means_no_start_only_if_the_unit_never_ran(active, started, never_ran):
    unit = UNIT.format(load="loaded", active=active, started=started).encode()
    first = {SERVER_DATA_DIRECTORY: (b"", ABSENT, 1), "systemctl": (unit, b"", 0)}
    first_start = (
        Proxmox(CLUSTER, CannedClient(**healthy_outputs() | first)).snapshots().first_start
    )
    assert first_start is not None
    if never_ran:
        assert first_start.directory_created is None
    else:
        assert isinstance(first_start.directory_created, Unknown)
        assert "who removed it" in first_start.directory_created.reason


def test_the_namespace_creation_time_is_parsed():
    uid = "8d7c0b1e-1111-4222-8333-444455556666"
    metadata = {"name": "kube-system", "uid": uid, "creationTimestamp": "2026-08-30T01:02:03Z"}
    item = json.dumps({"kind": "Namespace", "metadata": metadata})
    assert parse_namespace_creation_time(item) == datetime(2026, 8, 30, 1, 2, 3, tzinfo=UTC)
    with pytest.raises(ParseError):
        parse_namespace_creation_time(item.replace("kube-system", "default"))
