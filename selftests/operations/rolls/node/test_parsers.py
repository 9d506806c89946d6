"""The parsers of the `node` step read real formats, and reject anything else cleanly."""

from contextlib import suppress
from datetime import UTC, datetime
from random import Random

import pytest

from rke2_acceptance.cluster.queries.host.units import parse_start_time
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.nodes.installation import (
    Manifest,
    get_image_version,
    normalize_version,
    parse_manifests,
    parse_rke2_version,
)
from rke2_acceptance.operations.roll_checks.recovery import parse_ready_heartbeat

SAMPLES = {
    parse_manifests: (
        (
            "/d/agent/pod-manifests/etcd.yaml:  uid: 3f1c\n"
            "/d/agent/pod-manifests/etcd.yaml:  - image: r:5000/etcd:v3\n"
            '/d/agent/pod-manifests/kube-proxy.yaml:    "uid": "9a",\n'
            "/d/agent/pod-manifests/etcd.yaml.bak:  uid: old\n"
        ),
        {"etcd": Manifest("3f1c", "r:5000/etcd:v3"), "kube-proxy": Manifest("9a")},
    ),
    parse_rke2_version: (
        "exe version v1.36.4+rke2r2 (0a1b)\ngo version go1.26\n",
        "v1.36.4+rke2r2",
    ),
    parse_start_time: ("Tue 2026-08-04 21:03:11 UTC", datetime(2026, 8, 4, 21, 3, 11, tzinfo=UTC)),
    parse_ready_heartbeat: (
        (
            '{"kind": "Node", "metadata": {"name": "a"}, "status": {"conditions": '
            '[{"type": "Ready", "status": "True", "lastHeartbeatTime": "2026-08-04T21:03:11Z"}]}}'
        ),
        datetime(2026, 8, 4, 21, 3, 11, tzinfo=UTC),
    ),
}


@pytest.mark.parametrize("parse", SAMPLES, ids=lambda parse: parse.__name__)
def test_a_parser_reads_its_format_and_raises_only_parse_errors(parse):
    text, expected = SAMPLES[parse]
    assert parse(text) == expected
    random = Random(0)
    for _ in range(500):
        start = random.randrange(len(text))
        noise = "".join(random.choices('\0\n":{[9v é', k=random.randrange(3)))
        with suppress(ParseError):
            assert type(parse(text[:start] + noise + text[start + random.randrange(9) :])) is type(
                expected
            )


def test_a_start_time_in_another_zone_is_not_taken_for_utc():
    with pytest.raises(ParseError):
        parse_start_time("Tue 2026-08-04 23:03:11 CEST")


def test_a_release_candidate_ships_the_components_of_its_release():
    image = "rancher/hardened-kubernetes:v1.36.4-rke2r10-build20260820"
    assert get_image_version(image) == normalize_version("v1.36.4-rc2+rke2r10")
    assert get_image_version(image) != normalize_version("v1.36.4+rke2r1")
