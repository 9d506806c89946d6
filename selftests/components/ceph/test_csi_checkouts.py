"""Tests of which checkout F2.pre reads, with real Git."""

import base64

import pytest

from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.components.ceph.csi.committed_keys import (
    build_directory_request,
    check_other_files_have_no_key,
)
from rke2_acceptance.components.ceph.csi.settings import (
    CSI_CONFIG_PATHS,
    CephSettings,
    check_csi_config_complete,
)
from selftests.components.ceph.test_csi_config_files import CLASS, VALUES
from selftests.components.ceph.test_csi_settings import AES256K_KEY, KEY
from selftests.components.ceph.two_checkouts import BASTION, TwoCheckouts, merge
from selftests.components.preconditions.git_helpers import LocalClient
from selftests.components.world import Reply, build_result

FILES = dict(zip(CSI_CONFIG_PATHS, (VALUES, CLASS), strict=True))


@pytest.mark.parametrize(("ahead", "behind"), [(BASTION, WORKSTATION), (WORKSTATION, BASTION)])
def test_the_newest_settings_count_but_a_key_in_either_checkout_fails(tmp_path, ahead, behind):
    site = TwoCheckouts(tmp_path)
    checkouts = {BASTION: site.bastion, WORKSTATION: site.workstation}
    merge(checkouts[ahead], FILES)
    key = "an-Invented-key-4711"
    checkouts[behind].commit("Add the key", **{CSI_CONFIG_PATHS[0]: f"userKey: {key}\n["})

    result = CephSettings(site.cluster, LocalClient()).newest_config()

    assert result.host == result.checkout.location.host == ahead
    assert check_csi_config_complete(result.config) == ()
    warning, failure = result.findings
    assert warning.level == "WARN"
    assert (failure.level, failure.where) == ("FAIL", behind)
    assert key not in repr(result)


@pytest.mark.parametrize(
    ("path", "is_refused"), [(CSI_CONFIG_PATHS[0], True), (f"{CSI_CONFIG_PATHS[0]}.orig", False)]
)
def test_uncommitted_settings_in_the_other_checkout_fail(tmp_path, path, is_refused):
    site = TwoCheckouts(tmp_path)
    merge(site.bastion, FILES)
    site.workstation.commit("Try the settings", **FILES)
    (site.cluster.controller["infrastructure"] / path).write_text("userKey: an-Invented-key-4711")

    result = CephSettings(site.cluster, LocalClient()).newest_config()

    hosts = [finding.where for finding in result.findings if finding.level == "FAIL"]
    assert hosts == ([WORKSTATION] if is_refused else [])


def search_other_files(site):
    """Return the findings about both checkouts, if the Secret has `KEY` with a final newline."""
    client = LocalClient()
    settings = CephSettings(site.cluster, client)
    results = {}
    for location in settings.newest_config().locations:
        request = build_directory_request(settings, location)
        assert request.secret
        results[location.host] = client.refresh([request])[request]
    return check_other_files_have_no_key(results, f"{KEY}\n")


def test_the_live_key_fails_anywhere_in_the_directory_and_another_key_warns(tmp_path):
    site = TwoCheckouts(tmp_path)
    keyring = base64.b64encode(f"[client.csi]\n key = {KEY}\n".encode()).decode()
    files = {
        "ceph-csi/secret.example.yaml": f"stringData:\n\n  userKey: {KEY}\n",
        "ceph-csi/old/keyring.yaml": f"data: {keyring}",
        "ceph-csi/README.md": f"A key looks like this:\n{AES256K_KEY}\n",
        "ceph-csi/empty.example.yaml": "userKey: <the user's key>\n",
        "ceph-csi-other/secret.yaml": KEY,
    }
    merge(site.bastion, FILES | {f"kubernetes/{path}": text for path, text in files.items()})

    encoded, plain, other = findings = search_other_files(site)

    assert [finding.level for finding in findings] == ["FAIL", "FAIL", "WARN"]
    assert {finding.where for finding in findings} == {BASTION}
    assert "old/keyring.yaml:1 contains a Ceph key" in encoded
    assert "secret.example.yaml:3 contains a Ceph key" in plain
    assert "line 2 of `kubernetes/ceph-csi/README.md`;" in other
    assert KEY not in repr(findings)
    assert AES256K_KEY not in repr(findings)


def test_only_the_shape_of_a_key_warns_and_only_once_for_both_checkouts():
    lines = [
        "- userKey: base64-encoded cephx key",
        "userKey: created-by-ceph-auth-2",
        f"userKey: {base64.b64encode(bytes([2, 0, *range(99, 250)])).decode()}",  # It is sealed.
        f"userKey: AQ{'x' * 36}==",
        f"userKey: {AES256K_KEY}",
    ]
    output = "".join(f"HEAD:kubernetes/ceph-csi/README.md\0{line}\n" for line in lines)
    result = build_result(HostCommand(BASTION, "git grep", 1.0), Reply(output))

    (warning,) = check_other_files_have_no_key({WORKSTATION: result, BASTION: result}, KEY)

    assert warning.level == "WARN"
    assert "committed in line 5 of `kubernetes/ceph-csi/README.md`;" in warning


def test_a_directory_that_cannot_be_read_is_reported_as_not_searched():
    request = HostCommand(BASTION, "git grep", 1.0)
    for reply in (Reply("", rc=128), Reply("", silent="no response")):
        (finding,) = check_other_files_have_no_key({BASTION: build_result(request, reply)}, KEY)
        assert (finding.level, "not searched" in finding) == ("WARN", True)
