"""Tests that a copy reuses existing data only if it matches, and loses no other file."""

import pytest

from rke2_acceptance.cluster.transport.file_transfer import FileCopier
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.copies import NAME, SIZE, CopySite


@pytest.fixture
def copy_site(site, tmp_path):
    return CopySite(site, tmp_path)


@pytest.mark.thorough
def test_a_complete_copy_is_left_unchanged(copy_site):
    copy_site.run()
    copy_site.sent.clear()
    copy_site.evidence.clear()
    copied = copy_site.run()
    assert (copied.sent_bytes, copied.backed_up_existing) == (0, False)
    assert copy_site.sent == []
    expected_requests = [
        copy_site.copy.build_stat_request(NAME),
        *copy_site.copy.build_checksum_requests(NAME),
    ]
    assert [output.request for output in copy_site.evidence] == expected_requests
    assert copy_site.progress[-1][:2] == (SIZE, SIZE)


@pytest.mark.thorough
@pytest.mark.parametrize("size", [0, 11, SIZE - 1, SIZE, SIZE + 1])
def test_a_different_file_with_the_same_name_is_backed_up(copy_site, size):
    """Two snapshots of the same second share a name, and usually a size as well."""
    old_contents = [bytes(size), b"x" * size]
    for older in old_contents:
        copy_site.put(copy_site.folder / NAME, older)
        (copy_site.folder / NAME).chmod(0o600)
        copied = copy_site.run()
        assert (copied.sent_bytes, copied.backed_up_existing) == (SIZE, True)
        assert copy_site.is_complete()
    assert copy_site.other_files == {".~1~": old_contents[0], ".~2~": old_contents[1]}
    assert (copy_site.folder / f"{NAME}.~1~").stat().st_mode & 0o777 == 0o600


@pytest.mark.thorough
@pytest.mark.parametrize("existing_size", [0, 1, 1024 * 1024, SIZE - 1, SIZE])
def test_a_partial_copy_is_resumed(copy_site, existing_size):
    copy_site.put(copy_site.part, copy_site.original.read_bytes()[:existing_size])
    copy_site.part.chmod(0o600)
    assert copy_site.run().sent_bytes == SIZE - existing_size
    assert copy_site.is_complete()


@pytest.mark.thorough
@pytest.mark.parametrize("existing_size", [1, 1024 * 1024, SIZE, SIZE + 1])
def test_a_partial_copy_of_another_file_is_replaced(copy_site, existing_size):
    prefix = copy_site.original.read_bytes()[: existing_size - 1]
    copy_site.put(
        copy_site.part, prefix + bytes([copy_site.original.read_bytes()[len(prefix) % SIZE] ^ 1])
    )
    copy_site.part.chmod(0o644)
    copied = copy_site.run()
    assert (copied.sent_bytes, copied.backed_up_existing) == (SIZE, False)
    assert copy_site.copy.build_remove_partial_request() in copy_site.sent
    assert copy_site.is_complete()
    assert copy_site.other_files == {}


@pytest.mark.thorough
@pytest.mark.parametrize("renamed", [True, False])
@pytest.mark.parametrize("older", [b"", b"x" * SIZE])
def test_a_disconnect_during_the_rename_is_resumed(copy_site, older, *, renamed):
    """The next attempt detects whether the rename happened, and backs up an old file once."""
    if older:
        copy_site.put(copy_site.folder / NAME, older)
    # The fake `mv` removes itself, so the second attempt runs the real one.
    move = '/bin/mv "$@"; ' if renamed else ""
    copy_site.replace(copy_site.bastion, "mv", f'rm "$0"; {move}echo renaming')

    def before(request):
        if request == copy_site.copy.build_rename_request():
            copy_site.sent.append(request)
            if len(copy_site.sent) == 1:
                copy_site.bastion.cut_after = 1

    copied = FileCopier(copy_site.site.link(), before_change=before).copy(copy_site.copy)
    assert (copied.sent_bytes, copied.resumed, copied.backed_up_existing) == (
        SIZE,
        True,
        bool(older),
    )
    assert len(copy_site.sent) == (1 if renamed else 2)
    assert copy_site.is_complete()
    assert copy_site.other_files == ({".~1~": older} if older else {})


@pytest.mark.parametrize("host", ["rke-cp01", BASTION])
@pytest.mark.parametrize(
    ("tool", "script", "existing_name"),
    [
        ("sha256sum", "echo 'sha256sum: x: Input/output error' >&2; exit 1", NAME),
        ("sha256sum", "echo nonsense", NAME),
        # The pipeline still exits 0, because `sha256sum` succeeds on empty input.
        ("head", "echo 'head: error reading x: Input/output error' >&2; exit 1", f"{NAME}.part"),
    ],
)
def test_a_file_without_a_checksum_is_left_unchanged(copy_site, host, tool, script, existing_name):
    copy_site.put(copy_site.folder / existing_name, copy_site.original.read_bytes())
    copy_site.replace(copy_site.bastion if host == BASTION else copy_site.cp01, tool, script)
    with pytest.raises(
        InconclusiveError, match=rf"{host}: .* no SHA-256.*{tool}.*; next: fix the problem"
    ):
        copy_site.run()
    assert [path.name for path in copy_site.folder.iterdir()] == [existing_name]
    assert copy_site.copy.build_remove_partial_request() not in copy_site.sent


@pytest.mark.thorough
def test_a_sudo_warning_is_ignored(copy_site):
    copy_site.put(copy_site.part, copy_site.original.read_bytes()[:100])
    copy_site.part.chmod(0o600)
    warning = "echo 'sudo: unable to resolve host rke-cp01: Name or service not known' >&2"
    copy_site.replace(copy_site.cp01, "sudo", f'{warning}\nshift\nexec "$@"')
    assert copy_site.run().sent_bytes == SIZE - 100
    assert copy_site.is_complete()


@pytest.mark.parametrize("where", [NAME, f"{NAME}.part"])
def test_a_symlink_is_left_unchanged(copy_site, where):
    copy_site.folder.mkdir(mode=0o700)
    (copy_site.folder / where).symlink_to("elsewhere")
    with pytest.raises(InconclusiveError, match=r"no regular file .`stat .*symbolic link "):
        copy_site.run()
    assert (copy_site.folder / where).is_symlink()
