"""The data about releases is consistent, and the path to a target never skips a required step."""

from dataclasses import replace
from itertools import pairwise

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.operations.roll_checks.charts import note_retired_ingress
from rke2_acceptance.operations.roll_checks.target import check_release_known
from rke2_acceptance.procedures.rolls.releases import EtcdVersion, load_releases
from rke2_acceptance.procedures.rolls.version import Rke2Version
from selftests.operations.rolls.test_gate_refusals import build_context, run_check

RELEASES = load_releases()


def version(text):
    return Rke2Version.parse(f"v1.{text}" if "+" in text else f"v1.{text}+rke2r1")


def list_releases(path):
    return [Rke2Version.parse(step.split()[-1]) for step in path]


def test_the_rows_are_in_order_and_have_sources():
    assert all(row.first <= row.last for row in RELEASES.releases)
    assert all(row.first.minor == row.last.minor for row in RELEASES.releases)
    assert all(a.last < b.first for a, b in pairwise(RELEASES.releases))
    rules = (*RELEASES.etcd_upgrades, *RELEASES.removed_settings, RELEASES.cgroup_v1_refused)
    assert all(row.source for row in (*RELEASES.releases, *RELEASES.retired_workloads, *rules))


@pytest.mark.parametrize(
    ("release", "etcd"),
    [
        ("33.10+rke2r3", "3.5.26"),
        ("33.11-rc1+rke2r1", "3.6.7"),
        ("34.0", "3.6.4"),
        ("36.1+rke2r2", "3.6.7"),
        ("36.99", "3.6.17"),
        ("37.0", "3.7.1"),
        ("40.0", "3.7.4"),
        ("28.1", "3.5.9"),
    ],
)
def test_the_etcd_of_a_release(release, etcd):
    assert str(RELEASES.get_etcd(version(release))) == etcd


@pytest.mark.parametrize(
    ("current", "target", "steps"),
    [
        ("36.3", "36.4", []),
        ("33.5", "33.13", ["33.9"]),
        ("33.5", "34.5", ["33.9"]),
        ("33.7+rke2r2", "34.5", []),
        ("32.5", "33.11", ["32.13"]),
        ("32.5", "33.10", []),
        ("36.1", "37.1", ["36.8"]),
        ("36.2", "37.1", []),
        ("31.4", "35.7", ["32.13", "33.13+rke2r2", "34.13"]),
    ],
)
def test_the_path_to_a_target(current, target, steps):
    path = RELEASES.plan_path(
        version(current), version(target), RELEASES.get_etcd(version(current))
    )
    assert list_releases(path) == [version(step) for step in (*steps, target)]


def test_a_step_is_the_latest_patch_unless_a_later_one_is_known_to_be_unsuitable():
    assert RELEASES.plan_path(version("31.4"), version("36.3"), None)[::3] == [
        "v1.32.13+rke2r1",
        "the latest v1.35, at least v1.35.12+rke2r1",
    ]
    assert RELEASES.plan_path(version("35.1"), version("36.4"), None) == ["v1.36.4+rke2r1"]


@pytest.mark.thorough
def test_every_step_of_every_path_is_allowed():
    known = [row.first for row in RELEASES.releases]
    for start, target in ((a, b) for a in known for b in known if a < b):
        path = RELEASES.plan_path(start, target, RELEASES.get_etcd(start))
        for old, new in pairwise([start, *list_releases(path)]):
            assert old < new
            assert new == target or not RELEASES.is_prime_only(new)
            dropped = RELEASES.find_dropped_crd_version(new)
            assert new == target or not (dropped and dropped.uninstalls_chart(new))
            assert new.minor - old.minor <= 1
            assert not RELEASES.find_unmet_upgrade(RELEASES.get_etcd(old), new)


@pytest.mark.parametrize(
    ("public", "prime"),
    [
        ("30.14+rke2r2", "30.14+rke2r4"),
        ("31.14", "31.14+rke2r2"),
        ("32.13", "32.13+rke2r2"),
        ("33.13+rke2r2", "33.13+rke2r3"),
    ],
)
def test_only_public_releases_are_advised(public, prime):
    assert RELEASES.is_prime_only(version(prime))
    assert not RELEASES.is_prime_only(version(public))
    assert str(version(public)) in RELEASES.plan_path(version("29.1"), version("34.5"), None)
    assert RELEASES.plan_path(version("29.1"), version(prime), None)[-1] == str(version(prime))


@pytest.mark.parametrize(
    ("releases", "outcome"),
    [
        ("29.1 30.8 30.14+rke2r2 31.4 31.11 32.0 32.7 32.13 33.3 33.9 34.5 35.2", "keeps"),
        ("30.9 30.14 31.5 31.10 32.1 32.6 32.13+rke2r2 33.0 33.2", "uninstalls"),
        ("33.10-rc1+rke2r1 33.13 34.6 34.9 35.3 35.6 36.0 36.2", "uninstalls"),
        ("33.13+rke2r2 34.10 35.7 36.3 37.0 40.0", "retries"),
    ],
)
def test_what_a_release_does_to_crds_that_have_stored_v1alpha1(releases, outcome):
    for release in map(version, releases.split()):
        if row := RELEASES.find_dropped_crd_version(release):
            assert outcome == ("uninstalls" if row.uninstalls_chart(release) else "retries")
        else:
            assert outcome == "keeps"


def test_an_external_datastore_needs_no_step_for_etcd():
    assert RELEASES.plan_path(version("33.5"), version("34.5"), None) == ["v1.34.5+rke2r1"]


def test_the_path_to_a_distant_target_stays_short():
    path = RELEASES.plan_path(version("36.3"), version("9999.0"), EtcdVersion(3, 6, 14))
    assert path[1:] == [
        "the latest release of v1.38 and of each later minor version",
        "v1.9999.0+rke2r1",
    ]


def build_upgrade(target):
    """Return the context of an upgrade, and the list that receives its notes."""
    notes = []
    return replace(build_context(None, target=str(version(target))), note=notes.append), notes


def test_an_unknown_patch_warns_that_its_etcd_is_assumed():
    roll, _ = build_upgrade("32.99")

    (finding,) = check_release_known(roll)

    assert finding.level is Level.WARN
    assert "its etcd is assumed to be 3.5.26" in finding


@pytest.mark.parametrize(("target", "is_assumed"), [("34.0", True), ("34.1", False)])
def test_a_release_between_the_rows_says_that_its_etcd_is_assumed(target, is_assumed):
    roll, notes = build_upgrade(target)

    assert list(check_release_known(roll)) == []
    assert ("its etcd is assumed to be 3.6.4" in "".join(notes)) == is_assumed


@pytest.mark.parametrize(
    ("target", "charts", "expected"),
    [
        ("35.7", {"rke2-ingress-nginx"}, []),
        ("36.0", {"rke2-ingress-nginx"}, ["ingress-nginx was retired"]),
        ("37.1", {"rke2-ingress-nginx", "rke2-traefik"}, ["ingress-nginx was retired"]),
        ("37.1", {"rke2-traefik"}, []),
        ("37.1", Unknown("down"), ["was not checked"]),
    ],
)
def test_the_retired_ingress_gets_a_note_and_never_a_finding(target, charts, expected):
    roll, notes = build_upgrade(target)

    assert run_check(note_retired_ingress(roll), charts) == ()
    assert all(text in note for text, note in zip(expected, notes, strict=True))
