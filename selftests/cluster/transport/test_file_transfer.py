"""Tests that a copied file is complete and private, and that a copy resumes."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.transport.copy_plan import FileCopy
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.file_transfer import FileCopier
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.copies import NAME, SIZE, CopySite
from selftests.cluster.transport.sockets import Relay


@pytest.fixture
def copy_site(site, tmp_path):
    return CopySite(site, tmp_path)


@pytest.mark.thorough
def test_a_copy_is_complete_and_private(copy_site):
    copied = copy_site.run()
    assert copy_site.is_complete()
    assert (copied.sent_bytes, copied.resumed) == (SIZE, False)
    assert copy_site.progress[-1][:2] == (SIZE, SIZE)
    assert [report[0] for report in copy_site.progress] == sorted(
        report[0] for report in copy_site.progress
    )


@pytest.mark.thorough
def test_changes_are_announced_before_they_are_sent(copy_site):
    copy_site.run()
    copy = copy_site.copy
    changes = [
        copy.build_mkdir_request(),
        copy.build_read_request(0),
        copy.build_append_request(),
        copy.build_sync_request(),
        copy.build_rename_request(),
    ]
    planned = [command for command in copy.list_planned_commands() if not command.only_if]
    assert copy_site.sent == changes
    assert [command.request for command in planned if command.change] == changes
    assert [output.request for output in copy_site.evidence] == [
        command.request for command in planned
    ]


@pytest.mark.thorough
@pytest.mark.parametrize("which", ["bastion", "cp01"])
def test_a_cut_connection_is_resumed_once(copy_site, which):
    getattr(copy_site, which).cut_after = 1024 * 1024
    copied = copy_site.run()
    assert copy_site.is_complete()
    assert copied.resumed
    assert copied.sent_bytes >= SIZE


@pytest.mark.thorough
@pytest.mark.parametrize("cuts", [1, 2])
def test_a_lost_bastion_connection_is_resumed_once(copy_site, cuts):
    """One disconnect is resumed. A second is an error, and the next run resumes the copy."""
    relay = copy_site.site.behind_relay(Relay(copy_site.bastion.port))
    cut = []

    def before(request):
        if "dd of" in request.command and len(cut) < cuts:
            cut.append(request)
            relay.cut_soon()

    copier = FileCopier(copy_site.site.link(connect=3), before_change=before)
    if cuts == 1:
        assert copier.copy(copy_site.copy).resumed
    else:
        with pytest.raises(TransportError):
            copier.copy(copy_site.copy)
        assert not (copy_site.folder / NAME).exists()
        copy_site.run()
    assert copy_site.is_complete()


@pytest.mark.thorough
def test_a_copy_with_a_concurrent_writer_is_not_renamed(copy_site):
    def before(request):
        if request == copy_site.copy.build_append_request():
            copy_site.put(copy_site.part, b"x")

    with pytest.raises(
        InconclusiveError, match=r"has 3,145,761 bytes, expected 3,145,760 .* what else"
    ):
        FileCopier(copy_site.site.link(), before_change=before).copy(copy_site.copy)
    assert not (copy_site.folder / NAME).exists()


def test_an_original_that_cannot_be_read(copy_site):
    with pytest.raises(
        InconclusiveError, match=r"rke-cp01: .* exited with status 1 .* dd: failed to open"
    ):
        copy_site.run(replace(copy_site.copy, path="/nowhere/x"))
    assert not (copy_site.folder / NAME).exists()


def test_an_original_that_is_shorter_than_it_was(copy_site):
    copy_site.original.write_bytes(b"x" * 100)
    with pytest.raises(InconclusiveError, match="has 100 bytes"):
        copy_site.run()
    assert not (copy_site.folder / NAME).exists()


def test_a_full_target_disk_is_reported(copy_site):
    copy_site.folder.mkdir(mode=0o700)
    copy_site.part.symlink_to("/dev/full")
    copy = copy_site.copy
    absent = "stat: cannot statx 'x': No such file or directory"
    copy_site.replace(copy_site.bastion, "stat", f'echo "{absent}" >&2; exit 1')
    with pytest.raises(InconclusiveError, match="No space left on device"):
        copy_site.run(copy)


def test_a_directory_that_cannot_be_created_is_reported(copy_site):
    copy_site.folder.write_text("a file")
    with pytest.raises(InconclusiveError, match=r"mkdir|Not a directory|not a piece|look at it"):
        copy_site.run()


@pytest.mark.thorough
def test_the_timeout_covers_the_whole_copy(copy_site):
    copy_site.replace(copy_site.cp01, "dd", "echo half; exec sleep 30")
    with pytest.raises(TransportError, match="timed out after 4 s \\(the partial copy is kept in"):
        copy_site.run(replace(copy_site.copy, timeout=4.0))
    assert copy_site.part.read_bytes() == b"half\n"


@pytest.mark.parametrize(
    ("folder", "name"),
    [("~/a b", "x"), ("rel", "x"), ("~/a", "a/b"), ("~/a", "-x"), ("~/a", ""), ("~/a;b", "x")],
)
def test_a_name_that_would_need_quoting_is_never_sent(folder, name):
    with pytest.raises(ValueError, match="unsafe directory or file name"):
        FileCopy("rke-cp01", "/x", 1, BASTION, folder, name, 1.0, 1.0)
