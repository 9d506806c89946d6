"""Whatever is answered of Cilium's installation, a parser gives a value or `Misread`."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.asking.answers import Misread
from rke2_acceptance.asking.host.git import parse_changes, parse_flag, parse_head
from rke2_acceptance.asking.host.tcp import Door
from rke2_acceptance.subjects.cilium.endpoints import parse_endpoints, parse_running
from rke2_acceptance.subjects.cilium.health import parse_health
from rke2_acceptance.subjects.cilium.lan import parse_knocks
from rke2_acceptance.subjects.cilium.release import parse_config, parse_releases
from rke2_acceptance.subjects.cilium.status import parse_status
from rke2_acceptance.subjects.pods.daemonsets import parse_daemonsets
from rke2_acceptance.subjects.preconditions.bastion.copied_files import parse_rendered
from rke2_acceptance.subjects.preconditions.bastion.tools import parse_version
from selftests.subjects.damage import AnyAnswer, quick
from selftests.subjects.installed import (
    COMMIT,
    CONFIG,
    DAEMONSETS,
    ENDPOINTS,
    daemonset,
    installed,
    release,
    status,
    view,
)
from selftests.subjects.joined import LIST_PODS
from selftests.subjects.world import AT

ADDRESSES = ("10.72.0.22", "10.72.0.23")
AILING = {"cilium": {"cilium-1": {"Errors": [{}], "Warnings": [{}], "Disabled": False}}}
VERSIONS = {
    "ansible-core": "ansible-playbook [core 2.21.3]\n  config file = None\n",
    "helm": "v3.19.0+g3d8990f\n",
    "kubectl": "Client Version: v1.36.3\nKustomize Version: v5.7.1\n",
    "cilium-cli": "cilium-cli: v0.19.1 compiled with go1.25.5 on linux/amd64\n",
    "hubble-cli": "hubble v0.13.6@HEAD-3e5d4a1 compiled with go1.22.5 on linux/amd64\n",
}


def told(path):
    """What the API of a cluster with Cilium answers."""
    return json.dumps(installed().document(path, AT)[1])


def version(name):
    return lambda text: parse_version(text, name)


def knocks(text):
    return parse_knocks(text, ADDRESSES)


SAMPLES = {
    "status": (
        parse_status,
        json.dumps(status(errors=AILING, cilium_status={"cilium-1": {"cluster": {}}})),
    ),
    "health": (parse_health, json.dumps(view("rke-cp01"))),
    "releases": (parse_releases, json.dumps([release(), release(name="rke2-coredns")])),
    "configuration": (parse_config, told(CONFIG)),
    "daemonsets": (parse_daemonsets, told(DAEMONSETS)),
    "endpoints": (parse_endpoints, told(ENDPOINTS)),
    "running": (parse_running, told(LIST_PODS)),
    "knocks": (knocks, "10.72.0.22 0\n10.72.0.23 1 bash: connect: Connection refused\n"),
    "head": (parse_head, f"{COMMIT}\n"),
    "changes": (parse_changes, " M group_vars/all.yml\n?? notes\n"),
    "shallow": (parse_flag, "false\n"),
    "rendered": (parse_rendered, "600 ubuntu 1788059400 regular file\n"),
    **{name: (version(name), text) for name, text in VERSIONS.items()},
}


@pytest.mark.parametrize("name", SAMPLES)
def test_every_sample_is_understood(name):
    parse, text = SAMPLES[name]
    assert parse(text) is not None


class TestAnyAnswer(AnyAnswer):
    samples = SAMPLES


@quick
@given(cut=st.integers(0, 2))
def test_a_list_of_knocks_that_lacks_one_is_not_understood(cut):
    """A node nobody knocked at is not one that answered."""
    lines = SAMPLES["knocks"][1].splitlines(keepends=True)
    text = "".join(lines[:cut])
    if cut < len(lines):
        with pytest.raises(Misread):
            knocks(text)
    else:
        assert knocks(text) == dict(zip(ADDRESSES, (Door.OPEN, Door.REFUSED), strict=True))


@quick
@given(names=st.lists(st.sampled_from(["a", "b", "c"]), min_size=1, max_size=4))
def test_a_name_that_is_there_twice_is_not_understood(names):
    """Of two rows of one name, none is believed."""
    once = len(set(names)) == len(names)
    rows = {
        parse_releases: [release(name=name) for name in names],
        parse_health: view("rke-cp01") | {"nodes": [{"name": name} for name in names]},
        parse_daemonsets: {
            "kind": "DaemonSetList",
            "items": [daemonset(name, "image") for name in names],
        },
    }
    for parse, document in rows.items():
        if once:
            parse(json.dumps(document))
        else:
            with pytest.raises(Misread):
                parse(json.dumps(document))
