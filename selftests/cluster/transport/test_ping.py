"""Tests of `--ping`, which checks reachability, sudo and clocks."""

import time
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.host.clocks import Skew, parse_skew
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.session.commands.ping import ping_hosts
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.hosts import refusing


def make_healthy(host, name, ahead=0.0):
    host.answers = {
        "sudo -n true": (0, b"", b""),
        "hostname": (0, name.encode() + b"\n", b""),
        "date -u +%s.%N": (0, f"{time.time() + ahead:.9f}\n".encode(), b""),
    }


@pytest.fixture
def healthy_site(site):
    make_healthy(site.bastion, BASTION)
    make_healthy(site.cp01, "rke-cp01")
    make_healthy(site.cp02, "rke-cp02")
    site.keep_first_nodes(2)
    return site


def test_every_host_is_reported_in_inventory_order(healthy_site):
    client = healthy_site.client(command=20)
    hosts = list(ping_hosts(client.cluster, client))
    assert [host.line.split()[0] for host in hosts] == [BASTION, "rke-cp01", "rke-cp02"]
    assert all(host.ok for host in hosts)
    assert "reachable, sudo works; clock " in hosts[1].line
    assert client.bastion.connections == 1


def test_problems_are_reported_per_host(healthy_site):
    make_healthy(healthy_site.bastion, BASTION, ahead=-60)
    healthy_site.cp01.answers["sudo -n true"] = (1, b"", b"sudo: a password is required\n")
    healthy_site.cp01.answers["hostname"] = (0, b"rke-cp09\x1b[2J\n", b"")
    healthy_site.bastion.forwards["10.72.0.22", 22] = refusing("No route to host")
    client = healthy_site.client(command=20)
    bastion, cp01, cp02 = ping_hosts(client.cluster, client)
    assert [bastion.ok, cp01.ok, cp02.ok] == [False, False, False]
    assert "more than 2 s" in bastion.line
    assert "sudo: a password is required" in cp01.line
    assert "its hostname is" in cp01.line
    assert cp01.line.replace("\n", "").isprintable()
    assert "No route to host" in cp02.line
    assert "clock" not in cp02.line


@given(st.floats(-1e6, 1e6), st.floats(0.001, 30))
def test_the_clock_is_compared_with_the_middle_of_the_round_trip(ahead, took):
    at = datetime(2026, 11, 30, 12, tzinfo=UTC)
    remote = at.timestamp() + took / 2 + ahead
    request = HostCommand(BASTION, "date -u +%s.%N", 5)
    result = CommandResult(request, 0, f"{remote:.9f}\n".encode(), b"", at, took)
    skew = parse_skew(result)
    assert abs(skew.ahead - ahead) < 1e-3
    assert skew.within == took / 2


@pytest.mark.parametrize("stdout", [b"", b"yesterday\n", b"12\n", b"\xff\n", b"1e9\n", b"nan\n"])
def test_an_invalid_timestamp_gives_no_skew(stdout):
    request = HostCommand(BASTION, "date -u +%s.%N", 5)
    at = datetime(2026, 11, 30, 12, tzinfo=UTC)
    assert parse_skew(CommandResult(request, 0, stdout, b"", at, 0.1)) is None


def test_a_skew_within_the_uncertainty_is_accepted():
    assert Skew(5.0, 0.1).exceeds(2)
    assert Skew(-5.0, 0.1).exceeds(2)
    assert not Skew(5.0, 4.0).exceeds(2)
