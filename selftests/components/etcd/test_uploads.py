"""Only this cluster's records in S3 count."""

from dataclasses import replace

import pytest

from rke2_acceptance.components.etcd.snapshots import ListedSnapshot
from rke2_acceptance.components.etcd.uploads import list_failed_uploads, list_own_uploads

SERVERS = ("a", "b")
LOCAL = ListedSnapshot("daily-a-100", "a", "file:///daily-a-100", 544, True, token_hash="ours")
UPLOAD = replace(LOCAL, location="s3://bucket/daily-a-100", in_s3=True)
FAILED = replace(UPLOAD, node="s3", size=0, error="denied", token_hash="")


@pytest.mark.parametrize(
    ("fields", "is_own"),
    [
        ({}, True),
        ({"node": "s3", "token_hash": ""}, True),
        ({"node": "s3", "token_hash": "", "name": "daily-other-100"}, False),
        ({"node": "other"}, False),
        ({"token_hash": "theirs"}, False),
        ({"size": 1056}, False),
    ],
)
def test_whose_upload_it_is(fields, is_own):
    assert bool(list_own_uploads([LOCAL, replace(UPLOAD, **fields)], SERVERS)) is is_own


@pytest.mark.parametrize(("later_node", "failures"), [("a", 0), ("b", 1), ("other", 1)])
def test_only_the_same_server_makes_up_for_a_failed_upload(later_node, failures):
    uploads = list_own_uploads([LOCAL, FAILED, replace(UPLOAD, node=later_node)], SERVERS)
    assert len(list_failed_uploads(uploads)) == failures


def test_nothing_counts_if_no_server_uploads():
    assert list_own_uploads([LOCAL, UPLOAD, FAILED], ()) == []
