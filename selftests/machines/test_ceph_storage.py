"""Tests of the lab's Ceph settings, and of the comparison of the gates with `rbd create`."""

import pytest

from machines import ceph_storage, ceph_verification, topology
from machines.dirs import PROJECT_ROOT
from machines.suite import SuiteRun
from rke2_acceptance.components.ceph.csi.settings import CSI_CONFIG_PATHS, parse_csi_config_file

CASES = {case.name: case for case in ceph_verification.CASES}
GREEN = SuiteRun(0, {"F1.c": "PASS", "F2.pre": "ATTESTED"}, [], "")
INACTIVE = SuiteRun(0, GREEN.verdicts, [], "Ceph has inactive placement groups")
NO_POOL = SuiteRun(1, {"F1.c": "PASS", "F2.pre": "FAIL"}, [], "Ceph has no pool")
WRONG_FSID = SuiteRun(1, {"F2.pre": "FAIL"}, [], "the clusterID is not Ceph's fsid")


def test_the_suite_has_the_capabilities_that_the_manual_advises():
    caps = ceph_storage.CAPS_BY_USER[ceph_storage.SUITE_USER]
    arguments = " ".join(f"{daemon} '{cap}'" for daemon, cap in caps.items())
    assert f"  {arguments}\n" in (PROJECT_ROOT / "docs/runbook/ceph.md").read_text()


def test_the_suite_parses_the_drivers_settings():
    files = ceph_storage.render_csi_settings("an-id")
    values, storage_class = (parse_csi_config_file(path, files[path]) for path in CSI_CONFIG_PATHS)
    assert values.cluster_ids == storage_class.cluster_ids == ("an-id",)
    assert values.monitors == (str(topology.MONITOR.address),)
    assert storage_class.pools == (ceph_storage.POOL,)


@pytest.mark.parametrize(
    ("name", "result", "statuses", "agrees"),
    [
        ("healthy", GREEN, (0, 0), True),
        ("healthy", GREEN, (0, 124), False),
        ("healthy", NO_POOL, (0, 0), False),
        ("healthy", INACTIVE, (0, 0), False),
        ("pgs-inactive", INACTIVE, (124, 124), True),
        ("pgs-inactive", GREEN, (124, 124), False),
        ("no-pool", NO_POOL, (2, 2), True),
        ("no-pool", NO_POOL, (0, 0), False),
        ("no-pool", GREEN, (2, 2), False),
        ("wrong-fsid", WRONG_FSID, (0, 0), True),
        ("wrong-fsid", GREEN, (0, 0), False),
    ],
)
def test_the_gates_must_agree_with_rbd_create(name, result, statuses, agrees):
    by_worker = dict(zip(("first", "second"), statuses, strict=True))
    assert (ceph_verification.check_case(CASES[name], result, by_worker) == []) is agrees


def test_every_case_in_which_rbd_create_fails_requires_a_message():
    assert all(case.creates_images or case.expected_text for case in CASES.values())
