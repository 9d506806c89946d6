"""Tests of the queries that measure snapshot files on the hosts that store them."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.files import parse_sha256sum, quote_path
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.snapshot_files import (
    SnapshotFiles,
    parse_available_bytes,
    parse_snapshot_stat,
    parse_trailer,
)
from selftests.components.drill_world import build_drill_world, node
from selftests.components.world import Reply

DIRECTORY = "/var/lib/rancher/rke2/server/db/snapshots"
PATH = f"{DIRECTORY}/x"
COPY = "~/rke2-snapshots/x"
CONTENT = b"\x00" * 512
TRAILER = hashlib.sha256(CONTENT).digest()
FILE_SHA256 = hashlib.sha256(CONTENT + TRAILER).hexdigest()
OD = "\n".join("".join(f" {byte:02x}" for byte in TRAILER[start : start + 16]) for start in (0, 16))


def query_file(host="rke-cp01", sudo="sudo -n ", path=PATH, **changed):
    world = build_drill_world()
    replies = {
        "stat": (f"{sudo}stat -c '%F %s %Y' {path}", Reply("regular file 544 1796044509\n")),
        "whole": (f"{sudo}sha256sum {path}", Reply(f"{FILE_SHA256}  {path}\n")),
        "trailer": (f"{sudo}tail -c 32 {path} | od -An -tx1", Reply(OD + "\n")),
        "body": (f"{sudo}head -c -32 {path} | sha256sum", Reply(f"{TRAILER.hex()}  -\n")),
    }
    for name, (command, reply) in replies.items():
        world.say(host, command, changed.get(name, reply))
    return SnapshotFiles(world.cluster, world).file_details(host, path)


@pytest.mark.parametrize(
    ("host", "sudo", "path"), [("rke-cp01", "sudo -n ", PATH), ("wetopi-ops01", "", COPY)]
)
def test_a_file_is_measured_by_its_own_host(host, sudo, path):
    file = query_file(host, sudo, path)
    assert file is not None
    assert (file.kind, file.size, file.modified) == ("regular file", 544, 1796044509)
    assert (file.sha256, file.body_sha256, file.trailer) == (
        FILE_SHA256,
        TRAILER.hex(),
        TRAILER.hex(),
    )


def test_missing_file_is_none():
    reply = Reply(stderr=f"stat: cannot statx '{PATH}': No such file or directory\n", rc=1)
    assert query_file(stat=reply) is None


def test_directory_has_no_digest():
    reply = Reply("directory 4096 1796044509\n")
    failed = Reply(stderr=f"sha256sum: {PATH}: Is a directory\n", rc=1)
    file = query_file(stat=reply, whole=failed)
    assert file is not None
    assert (file.kind, file.sha256) == ("directory", "")


@pytest.mark.parametrize(
    "changed",
    [
        {"body": Reply(f"{hashlib.sha256(b'').hexdigest()}  -\n", "head: cannot open 'x'\n")},
        {"trailer": Reply("", "tail: cannot open 'x'\n")},
        {"trailer": Reply(OD + OD)},
        {"whole": Reply(stderr="sha256sum: x: Permission denied\n", rc=1)},
        {"whole": Reply("no digest\n")},
        {"stat": Reply(stderr="stat: cannot statx 'x': Permission denied\n", rc=1)},
        {"stat": Reply("regular file\n")},
    ],
)
def test_unreadable_file_is_inconclusive(changed):
    with pytest.raises(InconclusiveError, match="rke-cp01"):
        query_file(**changed)


def test_sudo_hostname_warning_is_ignored():
    reply = Reply(f"{TRAILER.hex()}  -\n", "sudo: unable to resolve host rke-cp01: x\n")
    assert query_file(body=reply)


def test_parsers_of_stat_od_df_and_sha256sum():
    assert parse_snapshot_stat("regular empty file 0 1\n") == ("regular empty file", 0, 1)
    assert parse_sha256sum(f"\\{'a' * 64}  a\\nb\n") == "a" * 64
    assert parse_trailer("\n") == ""
    assert parse_available_bytes("     Avail\n 27917287424\n") == 27917287424
    assert parse_available_bytes("Verfügbar\n5\n") == 5
    for parse, text in (
        (parse_available_bytes, "Avail\n-\n"),
        (parse_snapshot_stat, "regular file x 1"),
        (parse_trailer, " zz"),
        (parse_sha256sum, "a" * 64),
    ):
        with pytest.raises(ParseError):
            parse(text)


@pytest.mark.thorough
@given(st.text(max_size=80))
def test_any_text_parses_or_raises_parse_error(text):
    for parse in (parse_available_bytes, parse_snapshot_stat, parse_trailer, parse_sha256sum):
        try:
            parse(text)
        except ParseError:
            continue


def test_free_space_leftovers_and_modes():
    world = build_drill_world()
    files = SnapshotFiles(world.cluster, world)
    world.say("wetopi-ops01", "df -B1 --output=avail ~/rke2-snapshots", Reply("Avail\n7\n"))
    assert files.free_bytes("wetopi-ops01", "~/rke2-snapshots") == 7
    world.say("rke-cp02", f"sudo -n df -B1 --output=avail {DIRECTORY}", Reply("Avail\n8\n"))
    assert files.free_bytes("rke-cp02", DIRECTORY) == 8
    find = "sudo -n find /tmp -maxdepth 2 -name 'pre-addons-fase6*'"
    world.say("rke-cp01", find, Reply("/tmp/pre-addons-fase6-x\n"))
    assert files.leftovers_in_tmp(node("rke-cp01"), "pre-addons-fase6") == (
        "/tmp/pre-addons-fase6-x",
    )
    for path, stdout in (
        ("~/rke2-snapshots", "700 ubuntu ubuntu directory\n"),
        (COPY, "600 ubuntu ubuntu regular file\n"),
    ):
        world.say("wetopi-ops01", f"stat -c '%a %U %G %F' {path}", Reply(stdout))
    permissions = files.permissions("wetopi-ops01", "~/rke2-snapshots", "x")
    assert permissions.directory is not None
    assert permissions.file is not None
    assert (permissions.directory.mode, permissions.file.mode) == (0o700, 0o600)


@pytest.mark.parametrize(
    ("path", "line"),
    [("~/a b", "~/'a b'"), ("/a;b", "'/a;b'"), ("~root/x", "'~root/x'"), ("/x~/y", "'/x~/y'")],
)
def test_quoted_path_expands_only_the_home_directory(path, line):
    assert quote_path(path) == line
