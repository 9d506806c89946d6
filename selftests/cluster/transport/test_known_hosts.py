"""Tests that known_hosts files are read as OpenSSH reads them."""

import base64
import hashlib
import hmac

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.transport.errors import AuthenticationError
from rke2_acceptance.cluster.transport.ssh.known_hosts import (
    KnownHosts,
    format_fingerprint,
    parse_known_hosts_line,
)

BLOB = b"\x00\x00\x00\x0bssh-ed25519" + b"\x00\x00\x00\x20" + bytes(range(32))
KEY = f"ssh-ed25519 {base64.b64encode(BLOB).decode()}"


def hashed(name):
    salt = b"0123456789abcdefghij"
    digest = hmac.new(salt, name.encode(), hashlib.sha1).digest()
    return f"|1|{base64.b64encode(salt).decode()}|{base64.b64encode(digest).decode()}"


@pytest.mark.parametrize(
    ("patterns", "name", "covered"),
    [
        ("10.72.0.21", "10.72.0.21", True),
        ("10.72.0.21", "10.72.0.2", False),
        ("rke-cp01,10.72.0.21", "10.72.0.21", True),
        ("[192.0.2.10]:2222", "[192.0.2.10]:2222", True),
        ("192.0.2.10", "[192.0.2.10]:2222", False),
        ("10.72.0.*", "10.72.0.21", True),
        ("10.72.0.2?", "10.72.0.21", True),
        ("10.72.0.*,!10.72.0.21", "10.72.0.21", False),
        ("!10.72.0.21,10.72.0.*", "10.72.0.21", False),
        ("OPS01.example", "ops01.example", True),
        (hashed("10.72.0.21"), "10.72.0.21", True),
        (hashed("10.72.0.21"), "10.72.0.22", False),
        (hashed("[192.0.2.10]:2222"), "[192.0.2.10]:2222", True),
        ("|1|not-base64|either", "10.72.0.21", False),
    ],
)
def test_which_names_a_line_matches(patterns, name, covered):
    key = parse_known_hosts_line(f"{patterns} {KEY} comment", 1)
    assert key.matches_host(name) is covered


@pytest.mark.parametrize(
    "line",
    [
        "",
        "   ",
        "# 10.72.0.21 ssh-ed25519 AAAA",
        "10.72.0.21 ssh-ed25519",
        "10.72.0.21 ssh-ed25519 !!!!",
        f"@unheard-of 10.72.0.21 {KEY}",
    ],
)
def test_lines_that_name_no_host_key_are_skipped(line):
    assert parse_known_hosts_line(line, 1) is None


def test_revoked_and_trusted_lines_are_distinguished(tmp_path):
    path = tmp_path / "known_hosts"
    path.write_text(f"# ours\n10.72.0.21 {KEY}\n@revoked 10.72.0.22 {KEY}\n")
    known_hosts = KnownHosts(path)
    assert [key.line for key in known_hosts.find_trusted_keys("10.72.0.21")] == [2]
    assert known_hosts.find_trusted_keys("10.72.0.22") == []
    revoked = known_hosts.find_revocation("10.72.0.22", BLOB)
    assert revoked.line == 3
    assert known_hosts.find_revocation("10.72.0.21", BLOB) is None


def test_an_unreadable_file_is_reported(tmp_path):
    with pytest.raises(
        AuthenticationError, match=r"known_hosts file .* cannot be read: No such file"
    ):
        KnownHosts(tmp_path / "missing", required_by="bastion.known_hosts in the inventory")


def test_the_fingerprint_matches_openssh():
    # ssh-keygen -lf on the same key.
    assert format_fingerprint(b"") == "SHA256:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU"


@pytest.mark.thorough
@given(st.text())
def test_no_line_breaks_the_reader(line):
    key = parse_known_hosts_line(line, 7)
    assert key is None or key.line == 7


@pytest.mark.thorough
@given(st.from_regex(r"[a-z0-9.*?!\[\]:-]{1,20}", fullmatch=True), st.text(max_size=20))
def test_no_pattern_breaks_the_matching(pattern, name):
    key = parse_known_hosts_line(f"{pattern} {KEY}", 1)
    assert key.matches_host(name) in {True, False}


@pytest.mark.thorough
@given(st.from_regex(r"[a-z0-9.]{1,30}", fullmatch=True), st.integers(1, 65535))
def test_a_plain_or_hashed_name_covers_itself_only(name, port):
    bracketed = f"[{name}]:{port}"
    for written in (bracketed, hashed(bracketed)):
        key = parse_known_hosts_line(f"{written} {KEY}", 1)
        assert key.matches_host(bracketed)
        assert not key.matches_host(name)
