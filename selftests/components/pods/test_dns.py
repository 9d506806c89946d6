"""Tests that only real DNS answers in the output of nslookup are parsed as answers."""

from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.pods.dns import parse_nslookup
from selftests.components.captured import load_captures

LOOKUPS = [
    capture
    for file in ("dns.out", "dns2.out")
    for capture in load_captures(file)
    if "nslookup" in capture.command
]
# These are all the records of the DNS server that was captured.
RECORDS = {
    "kubernetes": {"10.68.0.1"},
    "kubernetes.default": {"10.68.0.1"},
    "kubernetes.default.svc.cluster.local": {"10.68.0.1"},
    "dual.default.svc.cluster.local": {"10.68.0.9", "fd00::9"},
    "two.default.svc.cluster.local": {"10.68.0.21", "10.68.0.22"},
    "alias.default.svc.cluster.local": {"10.68.0.21", "10.68.0.22"},
    "headless.default.svc.cluster.local": {"10.64.1.5", "10.64.2.6", "10.64.3.7"},
}
OLD_BUSYBOX = """\
Server:    10.68.0.10
Address 1: 10.68.0.10 kube-dns.kube-system.svc.cluster.local

Name:      kubernetes.default
Address 1: 10.68.0.1 kubernetes.default.svc.cluster.local
"""


def get_queried_name(capture):
    return capture.command.split()[-1].removesuffix(".")


@pytest.mark.parametrize("number", range(len(LOOKUPS)))
def test_real_answers(number):
    capture = LOOKUPS[number]
    text = capture.stdout.replace("^I", "\t")
    answers, errors = parse_nslookup(text, capture.stderr)
    addresses = {record.address for record in answers}
    if addresses:
        assert addresses == RECORDS[get_queried_name(capture)]
    else:
        assert errors, capture
        unknown = ("nope", "timeout")
        short_in_busybox = capture.command.endswith("busybox nslookup kubernetes.default")
        assert any(word in capture.command for word in unknown) or short_in_busybox
    assert bool(errors) == bool(capture.rc)


def test_the_captures_are_all_read():
    assert len(LOOKUPS) == 28


def test_old_busybox_output_is_parsed():
    answers, errors = parse_nslookup(OLD_BUSYBOX, "nslookup: can't resolve '(null)': no name\n")
    assert [(record.name, record.address) for record in answers] == [
        ("kubernetes.default", "10.68.0.1")
    ]
    assert len(errors) == 1


SERVERS = st.sampled_from(
    [
        "Server:\t\t10.68.0.10\nAddress:\t10.68.0.10#53\n\n",
        "Server:\t\t10.68.0.10\nAddress:\t10.68.0.10:53\n\n",
        "Server:    10.68.0.10\nAddress 1: 10.68.0.10 kube-dns.kube-system.svc.cluster.local\n\n",
        "Server:    10.68.0.10\nAddress 1: 10.68.0.10\n\n",
        "Address: 10.68.0.10\n\n",
    ]
)
ERRORS = st.sampled_from(
    [
        "** server can't find x: NXDOMAIN\n",
        "*** Can't find x: No answer\n",
        ";; connection timed out; no servers could be reached\n",
        ";; communications error to 10.68.0.10#53: connection refused\n",
        "nslookup: can't resolve 'x'\n",
    ]
)
ADDRESSES = st.integers(0, 2**32 - 1).map(lambda number: str(IPv4Address(number)))


@given(
    SERVERS,
    st.lists(ERRORS, max_size=3),
    st.sampled_from(["", "\n", "Non-authoritative answer:\n"]),
)
def test_the_resolver_address_is_never_an_answer(server, errors, between):
    answers, parsed_errors = parse_nslookup(server + between + "".join(errors))
    assert answers == ()
    assert len(parsed_errors) == len(errors)


@pytest.mark.thorough
@given(SERVERS, st.lists(ADDRESSES, min_size=1, max_size=4), st.booleans(), st.lists(ERRORS))
def test_every_answer_counts_in_its_order(server, addresses, numbered, errors):
    rows = [
        f"Address {number}: {address} x.svc" if numbered else f"Address: {address}"
        for number, address in enumerate(addresses, start=1)
    ]
    block = "\n".join(["Name:\tx.", *rows])
    answers, parsed_errors = parse_nslookup(f"{server}{block}\n{''.join(errors)}\n{server}")
    assert [record.address for record in answers] == addresses
    assert {record.name for record in answers} == {"x"}
    assert len(parsed_errors) == len(errors)


def test_an_invalid_address_is_rejected():
    with pytest.raises(ParseError):
        parse_nslookup("Name:\tx\nAddress: 10.68.0.1#53\n")
