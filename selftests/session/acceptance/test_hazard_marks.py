"""The checks mark the findings that nobody may accept, and no others."""

from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.host.files import FileStat
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.components.preconditions import bastion, token_file
from rke2_acceptance.components.vip.vip import check_no_worker_has_vip
from selftests.session.suite import WETOPI


@pytest.mark.parametrize(
    ("mode", "is_tracked", "is_exposed"),
    [(0o640, False, True), (0o604, False, True), (0o600, True, True), (0o400, False, False)],
)
def test_a_token_that_others_can_read_is_an_exposed_key(mode, is_tracked, is_exposed):
    token = token_file.TokenFile(
        "token",
        FileStat(mode, "ops", "ops", "regular file"),
        token_file.FileSize(1, 33),
        starts_with_hex=True,
        ignored=True,
        tracked=is_tracked,
    )
    [finding] = token_file.check_join_token_file(token)
    assert (finding.shows == Cause.EXPOSED_KEY) is is_exposed


@pytest.mark.parametrize(("mode", "is_exposed"), [("640", True), ("700", False)])
def test_a_kubeconfig_that_others_can_read_is_an_exposed_key(mode, is_exposed):
    summary = bastion.KubeconfigSummary("https://10.72.0.20:6443", {}, mode)
    [finding] = bastion._check_kubeconfig_copy(summary, load_inventory(Path(WETOPI)))
    assert (finding.shows == Cause.EXPOSED_KEY) is is_exposed


def test_a_worker_with_the_vip_is_a_duplicate_address():
    [finding] = check_no_worker_has_vip({"one": ("10.72.0.20/23",), "two": ()})
    assert finding.shows == Cause.DUPLICATE_ADDRESS
