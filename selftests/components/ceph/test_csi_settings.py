"""Tests of F2.pre's checks of the chart's values and of the Ceph user's Secret."""

import base64
import json

import pytest

from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.components.ceph.csi.settings import (
    CephSettings,
    CsiConfig,
    check_csi_config_complete,
    check_csi_monitors_match,
    check_dedicated_ceph_user,
    parse_ceph_user,
    parse_csi_config_file,
)
from selftests.components.world import wetopi

KEY = "AQ" + "Bx7k" * 9 + "=="
AES256K_KEY = "AgC" + "x7kA" * 14 + "="
VALUES = """\
csiConfig:
  - clusterID: 6c4f1d3e
    monitors: [192.168.96.10:6789]
storageClass:
  clusterID: <cluster-ID>
  create: false
secret:
  create: false
  userID: <the user>
  userKey: <the key>
logLevel: 5
"""


def parse(text):
    return CsiConfig((("values.yaml", parse_csi_config_file("values.yaml", text)),))


@pytest.mark.parametrize("value", ["<the key>", '""', "", "created-by-the-operator", "${KEY}"])
def test_unused_sections_are_ignored(value):
    assert check_csi_config_complete(parse(VALUES.replace("<the key>", value))) == ()


def test_a_placeholder_after_an_unused_section_is_reported():
    (finding,) = check_csi_config_complete(parse(VALUES.replace("Level: 5", "Level: <level>")))
    assert finding.observed == "values.yaml:11 still has a placeholder"


@pytest.mark.parametrize("value", ["true", '"false"'])
def test_the_advice_is_never_to_fill_in_the_key(value):
    first, *others = check_csi_config_complete(parse(VALUES.replace("false", value)))
    assert "never put the key there" in first.hint
    assert others
    assert not any("userKey" in finding for finding in others)


@pytest.mark.parametrize(
    ("template", "key"),
    [
        (VALUES.replace("<the key>", "%s"), KEY),
        (VALUES.replace("<the key>", '"%s"'), "an-Invented-key-4711"),
        (VALUES.replace("<the key>", ">-\n    %s"), "an-Invented-key-4711"),
        (VALUES + "# It used to be %s\n", KEY),
        (VALUES + "other: {user: <user>, key: %s}\n", KEY),
        (VALUES + "data: %s\n", base64.b64encode(KEY.encode()).decode()),
        (VALUES + "# It used to be %s\n", AES256K_KEY),
        (VALUES + "data: %s\n", base64.b64encode(AES256K_KEY.encode()).decode()),
        ("clusterID: %s\n[", KEY),
    ],
)
def test_a_committed_key_fails_and_is_not_kept(template, key):
    config = parse(template % key)
    findings = check_csi_config_complete(config)
    assert findings[0].shows == Cause.EXPOSED_KEY
    assert key not in repr((config, findings))


def test_the_files_are_never_saved_as_evidence():
    requests = CephSettings.committed_config.first_requests(wetopi())
    assert [request.secret for request in requests] == [True, True]


@pytest.mark.parametrize(
    ("recorded", "levels"),
    [
        (["192.168.96.10"], []),
        (["192.168.96.10", "192.168.96.11"], []),
        (["192.168.96.11"], ["FAIL"]),
        (None, ["WARN"]),
    ],
)
def test_the_monitors_are_compared_with_those_that_were_tested(recorded, levels):
    findings = check_csi_monitors_match(parse(VALUES), wetopi(), [["192.168.96.10"], recorded])
    assert [finding.level for finding in findings] == levels


@pytest.mark.parametrize(
    ("user_id", "is_valid"),
    [("csi", True), ("client-csi", True), ("client.csi", False), ("csi\n", False), (" csi", False)],
)
def test_a_user_id_that_ceph_denies_fails(user_id, is_valid):
    values = {"userID": user_id, "userKey": f"{KEY}\n"}
    data = {name: base64.b64encode(value.encode()).decode() for name, value in values.items()}
    user = parse_ceph_user(json.dumps({"metadata": {"name": "csi"}, "data": data}))
    assert (check_dedicated_ceph_user(user) == ()) is is_valid


@pytest.mark.parametrize(
    ("key", "is_valid"),
    [
        (KEY, True),
        (AES256K_KEY, True),
        ("a-key-of-a-future-type", True),
        (base64.encodebytes(KEY.encode()).decode(), False),
        (base64.encodebytes(AES256K_KEY.encode()).decode(), False),
        (f"[client.csi]\n\tkey = {KEY}\n", False),
    ],
)
def test_a_key_that_ceph_cannot_parse_fails(key, is_valid):
    values = {"userID": "csi", "userKey": key}
    data = {name: base64.b64encode(value.encode()).decode() for name, value in values.items()}
    user = parse_ceph_user(json.dumps({"metadata": {"name": "csi"}, "data": data}))
    assert (check_dedicated_ceph_user(user) == ()) is is_valid
