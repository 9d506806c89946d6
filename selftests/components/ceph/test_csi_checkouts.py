"""Tests of which checkout F2.pre reads, with real Git."""

import pytest

from rke2_acceptance.cluster.queries.requests import WORKSTATION
from rke2_acceptance.components.ceph.csi.settings import (
    CSI_CONFIG_PATHS,
    CephSettings,
    check_csi_config_complete,
)
from selftests.components.ceph.test_csi_config_files import CLASS, VALUES
from selftests.components.ceph.two_checkouts import BASTION, TwoCheckouts, merge
from selftests.components.preconditions.git_helpers import LocalClient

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
