"""Tests of F2.pre's comparison of the driver's settings with the maps of a real Ceph."""

import json
import re
from dataclasses import dataclass

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.csi.settings import (
    CephSettings,
    CsiConfig,
    check_ceph_fits_settings,
    parse_csi_config_file,
)
from selftests.components.ceph.ceph import MONITOR_DUMP, OSD_DUMP, cluster_with_rbd_host
from selftests.components.world import Reply, build_result, wetopi

VALUES = """\
csiConfig:
  - clusterID: &fsid 11111111-2222-3333-4444-555555555555
    monitors: [127.0.0.1:6789]
"""
CHART_CLASS = "storageClass:\n  create: true\n  clusterID: *fsid\n"


def build_status(*states):
    """Return the reply to `ceph status` with one placement group in each of these states."""
    groups = [{"state_name": state, "count": 1} for state in states]
    return Reply(json.dumps({"pgmap": {"pgs_by_state": groups}}))


@dataclass
class FakeCeph:
    """A client that answers `ceph` and the port probes, and counts its rounds of requests."""

    osd_dump: str = OSD_DUMP
    failure: Reply | None = None
    status: Reply | None = None
    blocked: str = ""
    last_blocked_round: int = 9
    silent_node: str = ""
    rounds: int = 0

    def send(self, requests):
        self.rounds += bool(requests)
        return {request: build_result(request, self._reply(request)) for request in requests}

    refresh = send

    def _reply(self, request):
        if " status " in request.command:
            return self.failure or self.status or build_status("active+clean")
        if " dump " in request.command:
            dump = MONITOR_DUMP if " mon " in request.command else self.osd_dump
            return self.failure or Reply(dump)
        if request.host == self.silent_node:
            return Reply(silent="timed out")
        targets = re.match(r"for a in (.*?);", request.command)[1].split()
        blocked = self.blocked if self.rounds <= self.last_blocked_round else ""
        return Reply("".join(f"{item} {124 if item == blocked else 0}\n" for item in targets))


def check(client, values=VALUES, cluster=None):
    cluster = cluster or cluster_with_rbd_host()
    config = CsiConfig((("values.yaml", parse_csi_config_file("values.yaml", values)),))
    ceph = CephSettings(cluster, client).ceph_cluster()
    return list(check_ceph_fits_settings(ceph, config, cluster))


@pytest.mark.parametrize("port", ["", ":3300", ":6789"])
def test_a_healthy_ceph_passes(port):
    assert check(FakeCeph(), VALUES.replace(":6789", port)) == []


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (VALUES.replace("2222", "2223"), "not Ceph's fsid"),
        (VALUES.replace("0.1:", "0.2:"), "no monitor at `127.0.0.2`"),
        (VALUES.replace("6789", "6798"), "no monitor at `127.0.0.1:6798`"),
        (VALUES + CHART_CLASS + "  pool: other", "no pool `other`"),
        (VALUES + CHART_CLASS + "  dataPool: other", "no pool `other`"),
        (VALUES.replace("6789", "6789, '[v2:127.0.0.2:3300]'"), "no monitor at `127.0.0.2`"),
    ],
)
def test_settings_that_differ_from_ceph_fail(values, message):
    (finding,) = check(FakeCeph(), values)
    assert (finding.level, message in finding) == ("FAIL", True)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("kubernetes", "other", "no pool `kubernetes`"),
        ('"up":1', '"up":0', "none of Ceph's OSDs is up"),
        ("hashpspool", "hashpspool,full,full_quota", "has reached its quota"),
        ("hashpspool", "hashpspool,full", "full or paused"),
        ('"type":1', '"type":3', "is erasure-coded"),
        ('"min_size":1', '"min_size":2', "too few OSDs are up"),
        ("sortbitwise,", "pauserd,pausewr,", "full or paused"),
    ],
)
def test_a_ceph_that_cannot_store_an_image_fails(old, new, message):
    (finding,) = check(FakeCeph(OSD_DUMP.replace(old, new)))
    assert (finding.level, message in finding) == ("FAIL", True)


@pytest.mark.parametrize(
    "text",
    [
        "provisioner: {nodeSelector: {pool: platform}}",
        CHART_CLASS + '  dataPool: ""',
        CHART_CLASS + "  dataPool: null",
        "storageClass: {pool: other}",
    ],
)
def test_a_setting_that_names_no_ceph_pool_is_ignored(text):
    assert check(FakeCeph(), VALUES + text) == []


@pytest.mark.parametrize(
    ("parameter", "settings", "levels"),
    [
        ("dataPool", {}, ["FAIL"]),
        ("dataPool", {"flags_names": "hashpspool,ec_overwrites"}, []),
        ("pool", {"flags_names": "hashpspool,ec_overwrites"}, ["FAIL"]),
        ("pool", {"write_tier": 4}, []),
    ],
)
def test_the_uses_of_an_erasure_coded_pool(parameter, settings, levels):
    dump = json.loads(OSD_DUMP)
    dump["pools"].append({"pool_name": "coded", "type": 3, **settings})
    findings = check(FakeCeph(json.dumps(dump)), f"{VALUES}{CHART_CLASS}  {parameter}: coded\n")
    assert [finding.level for finding in findings] == levels


@pytest.mark.parametrize("state", ["unknown", "undersized+peered", "stale+active+clean"])
def test_inactive_placement_groups_warn(state):
    (finding,) = check(FakeCeph(status=build_status("active+undersized+degraded", state)))
    assert finding.level == "WARN"
    assert f"1 of 2: `{state}`" in finding


@pytest.mark.parametrize(
    "status", [Reply(stderr="sudo: a password is required\n", rc=1), Reply("{}"), build_status()]
)
def test_the_maps_are_checked_without_the_status(status):
    failure, warning = check(FakeCeph(status=status), VALUES.replace("2222", "2223"))
    assert (failure.level, warning.level) == ("FAIL", "WARN")
    assert "placement groups were not checked" in warning


def test_a_blocked_osd_fails_once_for_all_workers():
    (finding,) = check(FakeCeph(blocked="127.0.0.1/6801"))
    assert finding.level == "FAIL"
    assert finding.where.split(", ") == [worker.name for worker in wetopi().workers]
    assert "127.0.0.1 port 6801 (timed out)" in finding


def test_one_lost_connection_is_retried():
    assert check(FakeCeph(blocked="127.0.0.1/6801", last_blocked_round=2)) == []


def test_an_unreachable_worker_is_inconclusive():
    (finding,) = check(FakeCeph(silent_node="rke-platform02"))
    assert finding.level == "UNKNOWN"


@pytest.mark.parametrize(
    "failure",
    [
        Reply(stderr="Error EACCES: access denied\n", rc=13),
        Reply(stderr="sudo: ceph: command not found\n", rc=1),
        Reply(stderr="sudo: a password is required\n", rc=1),
    ],
)
def test_without_permission_ceph_is_reported_as_not_checked(failure):
    (finding,) = check(FakeCeph(failure=failure))
    assert (finding.level, "not checked" in finding) == ("WARN", True)


def test_without_rbd_host_nothing_is_sent():
    client = FakeCeph()
    (finding,) = check(client, cluster=wetopi())
    assert (finding.level, "not checked" in finding, client.rounds) == ("WARN", True, 0)


@pytest.mark.parametrize(
    "failure", [Reply(silent="timed out"), Reply(stderr="timed out\n", rc=1), Reply("{}")]
)
def test_a_ceph_that_gives_no_usable_answer_is_inconclusive(failure):
    with pytest.raises(InconclusiveError):
        check(FakeCeph(failure=failure))


def test_an_invalid_address_never_becomes_part_of_a_command():
    client = FakeCeph(OSD_DUMP.replace("127.0.0.1:6800", "not an address:6800"))
    with pytest.raises(InconclusiveError):
        check(client)
    assert client.rounds == 1


@pytest.mark.parametrize(("hosts", "osds_per_host"), [(3, 1), (50, 10)])
def test_the_rounds_do_not_depend_on_the_size_of_ceph(hosts, osds_per_host):
    osds = [
        {"up": 1, "public_addrs": {"addrvec": [{"addr": f"127.0.1.{host}:{6800 + 8 * number}"}]}}
        for host in range(hosts)
        for number in range(osds_per_host)
    ]
    client = FakeCeph(json.dumps(json.loads(OSD_DUMP) | {"osds": osds}))
    assert check(client) == []
    assert client.rounds == 2
