"""The facts in public reports of failed first installations give the verdicts that they should.

The two reports about blocked ports are in `test_paths.py`.
"""

import pytest

from selftests.operations.preflight.described import (
    JOIN,
    OTHER_CA,
    REFUSED,
    TOKEN,
    answer,
    describe,
    judge,
    make_certificate,
    make_long_token,
)

DUAL_STACK = "cluster-cidr: 10.42.0.0/16,fd00:42::/56\nservice-cidr: 10.43.0.0/16,fd00:43::/70\n"
CLOUD_SETUP = {"units": {"nm-cloud-setup": "enabled"}}
APPARMOR = {"kernel": "/sys/module/apparmor/parameters/enabled:Y", "apparmor_parser": ""}
VMXNET3 = {"drivers": "../../../bus/pci/drivers/vmxnet3"}
SINGLE_SERVERS = {
    "a CIS profile that the release no longer has": (
        {"config": "profile: cis-1.23", "version": "v1.30.2+rke2r1"},
        "FAIL removed-setting",
    ),
    "the same profile with a release that has it": (
        {"config": "profile: cis-1.23", "version": "v1.28.2+rke2r1"},
        "",
    ),
    "the same profile with an unknown release": (
        {"config": "profile: cis-1.23", "version": None, "state": None},
        "WARN removed-setting",
    ),
    "an IPv6 Service range that the release refuses": (
        {"config": DUAL_STACK, "has_ipv6": True, "version": "v1.24.9+rke2r1"},
        "FAIL ipv6-range",
    ),
    "the same range with a release that accepts it": (
        {"config": DUAL_STACK, "has_ipv6": True, "version": "v1.34.1+rke2r1"},
        "",
    ),
    "Cilium is not told to replace kube-proxy": (
        {"config": "cni: cilium\ndisable-kube-proxy: true"},
        "WARN kube-proxy-not-replaced",
    ),
    "nm-cloud-setup with a unit that refuses it": (
        {"version": "v1.22.7+rke2r1", "facts": {"cloud-setup-test": "1"}, **CLOUD_SETUP},
        "FAIL cloud-setup",
    ),
    **{
        f"nm-cloud-setup before {version} is installed": (
            {"version": f"{version}+rke2r1", "state": None, **CLOUD_SETUP},
            expected,
        )
        for version, expected in {
            "v1.32.10": "FAIL cloud-setup",
            "v1.32.11": "",
            "v1.33.7": "",
            "v1.34.3": "",
        }.items()
    },
    "a generated configuration does not parse": (
        {"config": "tls-san:\n  - a.example.com\n node-label: [a=b"},
        "FAIL invalid-file",
    ),
    "a server has 2 GiB": ({"facts": {"memory": "MemTotal: 2014256 kB"}}, "FAIL memory-too-small"),
    "it has 2 GiB and its unit runs all the same": (
        {"facts": {"memory": "MemTotal: 2014256 kB"}, "state": "running"},
        "FAIL memory-too-small",
    ),
    "AppArmor lacks its parser": ({"facts": APPARMOR}, "FAIL apparmor-parser"),
    "VXLAN runs on vmxnet3": ({"facts": VMXNET3}, "WARN vmxnet3"),
    "Rancher waits for a worker": ({}, ""),
    "a new container-selinux breaks RKE2's policy": (
        {
            "config": "selinux: true",
            "facts": {
                "kernel": "/sys/fs/selinux/enforce:1",
                "paths": "/var/lib/selinux/targeted/active/modules/200/rke2",
            },
        },
        "",
    ),
    "a release of Cilium's operator does not tolerate a new node": ({"config": "cni: cilium"}, ""),
}


@pytest.mark.parametrize(("facts", "expected"), SINGLE_SERVERS.values(), ids=SINGLE_SERVERS)
def test_a_single_server(facts, expected):
    outcome = judge(describe("server-1", **{"config": TOKEN, **facts}))
    assert outcome.summary == ([f"{expected} server-1"] if expected else [])


def test_firewalld_is_named_beside_a_port_that_it_may_block():
    server = describe("server-1", TOKEN, units={"firewalld": "running"})
    assert judge(server, describe("agent-1", JOIN)).summary == ["WARN firewalld server-1"]


def test_the_address_of_the_server_answers_with_an_older_clusters_ca():
    token = make_long_token(make_certificate(b"the CA of the new cluster"))
    outcome = judge(
        describe("server-1", None, state=None),
        describe("agent-1", f"server: https://192.0.2.50:9345\ntoken: {token}"),
        replies={"/cacerts": answer(OTHER_CA)},
    )
    assert outcome.summary == ["FAIL server-ca agent-1"]


def test_the_port_of_the_server_has_two_digits_swapped():
    outcome = judge(
        describe("server-1", TOKEN, state="running"),
        describe("agent-1", JOIN.replace("9345", "9435")),
        replies={":9435/cacerts": REFUSED},
    )
    assert outcome.summary == ["WARN server-port agent-1", "FAIL server-unreachable agent-1"]
