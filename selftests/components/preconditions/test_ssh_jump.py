"""Tests that the jump host is parsed as OpenSSH does, where the first of two settings wins."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.preconditions.ssh_jump import (
    JumpHost,
    JumpHostError,
    parse_jump_host,
)
from selftests.components.fuzzing import quick

OPS = JumpHost("ubuntu", "192.0.2.1", None)
FORWARD = "ssh -i /opt/key -o IdentitiesOnly=yes -W %h:%p ubuntu@192.0.2.1"


@pytest.mark.parametrize(
    "arguments",
    [
        "-o ProxyJump=ubuntu@192.0.2.1",
        "-oProxyJump=ubuntu@192.0.2.1",
        "-o 'ProxyJump ubuntu@192.0.2.1'",
        '-o "proxyjump = ubuntu@192.0.2.1"',
        "-J ubuntu@192.0.2.1",
        "-Jubuntu@192.0.2.1",
        "-AJ ubuntu@192.0.2.1",
        "-i /opt/key -o StrictHostKeyChecking=yes -o ProxyJump=ubuntu@192.0.2.1 -q",
        "-o ProxyJump=ssh://ubuntu@192.0.2.1",
        f"-o ProxyCommand='{FORWARD}'",
        f'-o ProxyCommand="{FORWARD} -q"',
        "-o ProxyCommand='/usr/bin/ssh -qW %h:%p -l ubuntu 192.0.2.1'",
        # Later settings are ignored.
        "-o ProxyJump=ubuntu@192.0.2.1 -o ProxyJump=root@203.0.113.9",
        "-o ProxyJump=ubuntu@192.0.2.1 -o ProxyCommand=none",
    ],
)
def test_one_hop(arguments):
    assert parse_jump_host(arguments) == OPS


@pytest.mark.parametrize(
    "arguments",
    [
        "-o ProxyJump=ubuntu@192.0.2.1:2222",
        "-J ssh://ubuntu@192.0.2.1:2222",
        "-o ProxyCommand='ssh -p 2222 -W %h:%p ubuntu@192.0.2.1'",
        "-o ProxyCommand='ssh -o Port=2222 -W %h:%p ubuntu@192.0.2.1'",
        "-o ProxyCommand='ssh -W %h:%p ubuntu@192.0.2.1 -o \"Port 2222\" -p 22'",
        "-o ProxyCommand='ssh -W %h:%p -p 2222 ssh://ubuntu@192.0.2.1:22'",
        "-o ProxyCommand='ssh -W %h:%p ssh://ubuntu@192.0.2.1:2222 -p 22'",
    ],
)
def test_a_hop_with_a_port(arguments):
    assert parse_jump_host(arguments) == JumpHost("ubuntu", "192.0.2.1", 2222)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("", "specify no jump host"),
        ("-i /opt/-J -o User=ubuntu@192.0.2.1", "specify no jump host"),
        ("-i -Jubuntu@192.0.2.1", "specify no jump host"),
        # ssh would use a positional argument as the host, and HostName as its address.
        ("203.0.113.9 -J ubuntu@192.0.2.1", "different host"),
        ("-- -J ubuntu@192.0.2.1", "different host"),
        ("-J ubuntu@192.0.2.1 -o HostName=203.0.113.9", "different host"),
        ("-o 'hostname 203.0.113.9' -J ubuntu@192.0.2.1", "different host"),
        (f"-o ProxyCommand='{FORWARD} -o HostName=203.0.113.9'", "not ssh -W"),
        ("-o ProxyJump=none -o ProxyJump=ubuntu@192.0.2.1", "as USER@HOST"),
        ("-o ProxyCommand=none -o ProxyJump=ubuntu@192.0.2.1", "not ssh -W"),
        ("-o ProxyJump=root@203.0.113.9,ubuntu@192.0.2.1", "several hosts"),
        ("-o ProxyJump=192.0.2.1", "as USER@HOST"),
        ("-o ProxyJump=", "as USER@HOST"),
        ("-J", "as USER@HOST"),
        ("-o", "specify no jump host"),
        ("-o 'ProxyJump=ubuntu@192.0.2.1", "unbalanced quotes"),
        ("-o ProxyCommand='nc -X 5 %h %p ubuntu@192.0.2.1'", "not ssh -W"),
        ("-o ProxyCommand='ssh ubuntu@192.0.2.1 nc %h %p'", "not ssh -W"),
        ("-o ProxyCommand='ssh -W 10.0.0.1:22 ubuntu@192.0.2.1'", "not ssh -W"),
        ("-o ProxyCommand='ssh -W %h:%p ubuntu@192.0.2.1 reboot'", "not ssh -W"),
        ("-o ProxyCommand='ssh -J root@203.0.113.9 -W %h:%p ubuntu@192.0.2.1'", "several hosts"),
        ("-o ProxyCommand='ssh -p ssh -W %h:%p ubuntu@192.0.2.1'", "not ssh -W"),
        ("-o ProxyCommand='ssh -W %h:%p ubuntu@192.0.2.1:22'", "use HOST:PORT"),
        ("-o ProxyCommand='sh -c \"ssh -W %h:%p ubuntu@192.0.2.1\"'", "not ssh -W"),
    ],
)
def test_arguments_without_exactly_one_jump_host_are_rejected(arguments, reason):
    with pytest.raises(JumpHostError, match=reason):
        parse_jump_host(arguments)


@pytest.mark.parametrize(
    "command",
    [
        "ssh -l root -W %h:%p ubuntu@192.0.2.1",
        "ssh -o User=root -W %h:%p ubuntu@192.0.2.1",
        "ssh -W %h:%p 192.0.2.1 -o User=root -l ubuntu",
        "ssh -W %h:%p root@192.0.2.1 -l ubuntu",
    ],
)
def test_of_two_users_the_first_counts(command):
    assert parse_jump_host(f"-o ProxyCommand='{command}'") == JumpHost("root", "192.0.2.1", None)


def test_the_first_of_two_jump_hosts_wins():
    assert parse_jump_host("-o ProxyJump=root@203.0.113.9 -J ubuntu@192.0.2.1") == JumpHost(
        "root", "203.0.113.9", None
    )


@pytest.mark.thorough
@quick
@given(st.text(alphabet="-oJiWlp =ssh%:@,'\"\\u0/. ProxyJmCand", max_size=60))
def test_any_arguments_are_parsed_or_rejected(arguments):
    for text in (arguments, f"-o ProxyCommand={arguments}", f"-o ProxyCommand='ssh {arguments}'"):
        try:
            parse_jump_host(text)
        except JumpHostError:
            continue
