"""The rules about a release find what it refuses from its first version on, and nothing else."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.start_rules import versions
from rke2_acceptance.operations.roll_checks.startup import target_settings
from rke2_acceptance.procedures.rolls.version import Rke2Version
from selftests.components.nodes.stock_hosts import SERVER
from selftests.operations.rolls.refusals.test_before_a_restart import build_startup
from selftests.operations.rolls.test_gate_refusals import build_context, run_check

NGINX = [SimpleNamespace(name="rke2-canal"), SimpleNamespace(name="rke2-ingress-nginx-controller")]
ARCHIVES = "rke2-images.linux-amd64.tar.zst"
CURRENT_ARCHIVES = "rke2-images-v1.36.0.tar"
NO_FILES = ({}, [], None)


def parse(version):
    return Rke2Version.parse(f"{version}+rke2r1") if version else None


@pytest.mark.parametrize(
    ("target", "images", "listing", "daemon_sets", "expected"),
    [
        ("v1.36.0", {}, "", NGINX, []),
        ("v1.36.0", {"runtime-image": "a/b:v1.36.0-rke2r1"}, "", NGINX, []),
        ("v1.36.0", {"runtime-image": "a/b:v1.35.9-rke2r1"}, "", NGINX, ["is pinned to"]),
        ("v1.36.0", {"kube-proxy-image": "a/b:v1.35.9-rke2r1"}, "", NGINX, ["is pinned to"]),
        ("v1.36.0", {"runtime-image": "a/b:latest"}, "", NGINX, []),
        ("v1.35.9", {}, ARCHIVES, NGINX, ["put those of"]),
        ("v1.36.0", {}, ARCHIVES, NGINX, ["put those of", "does not have ingress-nginx"]),
        ("v1.36.0", {}, "rke2-images.txt\nmy-images.tar", NGINX, []),
        ("v1.36.0", {}, f"{ARCHIVES}\n{CURRENT_ARCHIVES}", NGINX[:1], []),
        ("v1.36.0", {}, CURRENT_ARCHIVES, Unknown("down"), ["does not have ingress-nginx"]),
        ("v1.36.0", {}, f"{CURRENT_ARCHIVES}\nrke2-images-ingress-nginx.tar", NGINX, []),
    ],
)
def test_images_that_the_upgrade_does_not_replace_get_a_warning(
    monkeypatch, *, target, images, listing, daemon_sets, expected
):
    monkeypatch.setattr(target_settings, "require_executed", lambda text: MagicMock(text=text))
    monkeypatch.setattr(target_settings, "get_target", lambda _: parse(target))
    startup = build_startup({key: (image,) for key, image in images.items()})
    steps = collect_findings(target_settings._check_node(build_context(), SERVER))
    findings = run_check(steps, (startup, set(), listing), daemon_sets)
    assert [finding.level for finding in findings] == [Level.WARN] * len(expected)
    assert all(text in finding for text, finding in zip(expected, findings, strict=True))


def check_version(version, values, *answers):
    startup = build_startup(values)
    steps = versions.check_version_accepts_node(MagicMock(), SERVER, startup, parse(version))
    findings = run_check(collect_findings(steps), *answers)
    return " ".join(f"{finding.level} {finding.code}" for finding in findings)


@pytest.mark.parametrize(
    ("version", "controllers", "expected"),
    [
        ("v1.36.9", "ingress-nginx", ""),
        ("v1.37.0", "ingress-nginx", "FAIL removed-setting"),
        ("v1.37.0", "ingress-nginx,traefik", ""),
        ("", "ingress-nginx", "WARN removed-setting"),
        ("", "traefik", ""),
    ],
)
def test_a_removed_setting_fails_from_its_release_on(version, controllers, expected):
    assert check_version(version, {"ingress-controller": (controllers,)}, set()) == expected


@pytest.mark.parametrize(
    ("version", "missing", "expected"),
    [
        ("v1.34.9", {"controllers"}, ""),
        ("v1.35.0", {"controllers"}, "FAIL cgroup-v1"),
        ("v1.35.0", set(), ""),
        ("", {"controllers"}, "WARN cgroup-v1"),
    ],
)
def test_cgroup_v1_fails_from_its_release_on(version, missing, expected):
    assert check_version(version, {}, missing, NO_FILES) == expected


@pytest.mark.parametrize(
    ("main", "drop_in", "expected"),
    [
        (b"failCgroupV1: false", b"a: b", ""),
        (b"failCgroupV1: true", b"failCgroupV1: false", ""),
        (b"failCgroupV1: false", b"failCgroupV1: true", "FAIL cgroup-v1"),
    ],
)
def test_the_kubelet_s_last_file_decides_about_cgroup_v1(main, drop_in, expected):
    files = ({"/main": PrivateFile("/main", main)}, [PrivateFile("/drop-in", drop_in)], None)
    assert check_version("v1.35.0", {}, {"controllers"}, files) == expected


@pytest.mark.parametrize("has_api", [True, False])
def test_the_node_object_is_read_only_if_there_is_an_api(has_api):
    steps = versions.check_cgroup_v1_allowed(
        MagicMock(), SERVER, build_startup({}), None, has_api=has_api
    )
    assert (next(steps)[-1] is not None) == has_api


@pytest.mark.parametrize(("version", "expected"), [("v1.36.0", "v1.36.0"), ("", "v1.35 or later")])
def test_the_refusal_of_cgroup_v1_names_the_release(version, expected):
    steps = versions.check_cgroup_v1_allowed(MagicMock(), SERVER, build_startup({}), parse(version))
    registered = MagicMock(spec=RegisteredNode, kubelet="an unknown version")
    (finding,) = run_check(collect_findings(steps), ({}, [], registered))
    assert f"the kubelet of {expected}" in finding
