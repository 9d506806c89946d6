"""`--keep-data` reads only a database with a position, and is offered with its reason."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.components.backup.errors import SnapshotError
from rke2_acceptance.components.backup.member_database import read_position
from rke2_acceptance.lab.components.etcd import database
from rke2_acceptance.operations.restore.context import RestoreRequest
from rke2_acceptance.session.restore import guidance
from rke2_acceptance.session.state import CLUSTER
from selftests.operations.restore.harness import FIRST, SECOND, THIRD, LabClient
from selftests.operations.restore.test_keep_data import power_off

MEMBERS = [(b"1", b'{"id": 1, "name": "a"}')]
INDEX = [(b"consistent_index", (7).to_bytes(8))]


def read_database(meta, members):
    content = database.write_snapshot({b"members": members, b"meta": meta})
    file = SimpleNamespace(size=len(content), read_at=lambda start, size: content[start:][:size])
    return read_position(file)


def test_the_position_of_a_database_is_its_consistent_index():
    assert read_database(INDEX, MEMBERS).index == 7


@pytest.mark.parametrize(
    ("meta", "members"),
    [([(b"term", bytes(8))], MEMBERS), ([(b"consistent_index", b"\7")], MEMBERS), (INDEX, [])],
)
def test_a_database_without_its_index_or_its_members_has_no_position(meta, members):
    with pytest.raises(SnapshotError, match="lacks its consistent_index"):
        read_database(meta, members)


@pytest.mark.parametrize(
    ("snapshot", "reasons"),
    [
        ("", [f"keep the data that has survived on {FIRST}", "A snapshot loses every write"]),
        ("nightly", [f"the data on {FIRST} may be newer than the snapshot"]),
    ],
)
def test_the_guidance_says_why_to_keep_the_data(lab, monkeypatch, snapshot, reasons):
    power_off(lab, SECOND, THIRD)
    monkeypatch.setattr(guidance, "read_options", lambda *_: {})
    monkeypatch.setattr(guidance.target, "list_target_options", lambda *_: [])
    monkeypatch.setattr(guidance.target, "get_download_directory", lambda _: lab.directory)
    option = SimpleNamespace(window=None, operator=None, authorize=None)
    config = SimpleNamespace(stash={CLUSTER: lab.cluster}, option=option)
    request = RestoreRequest("before", snapshot=snapshot, token_file=lab.token)
    message = guidance._Guidance(config, request, LabClient(lab)).format(None)
    for reason in reasons:
        assert reason in " ".join(message.split())
    assert ("--keep-data" in message.splitlines()[-1]) == (not snapshot)
