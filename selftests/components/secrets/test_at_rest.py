"""How etcd keeps a Secret, and what came before it was made."""

import subprocess
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.secrets.at_rest import (
    FAILED_AT_KEY,
    PASSED_AT_KEY,
    VALUE_PREFIX_BYTES,
    SecretRef,
    SecretVersion,
    StorageFormat,
    StoredSecret,
    _build_raw_value_command,
    check_secret_encrypted,
    parse_raw_etcd_value,
    parse_secret_version,
    require_encryption_checked_first,
    summarize_stored_secret,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.results import ParseError
from selftests.components.world import wetopi

CLUSTER = wetopi()

SECRET = SecretRef("kube-system", "csi-rbd-secret")
MADE = datetime(2026, 8, 30, 3, 0, 10, tzinfo=UTC)
VERSION = SecretVersion("0c5d7f5e-1111-4222-8333-944455566677", "1136", MADE)


SHORTENS = _build_raw_value_command(CLUSTER, SECRET).command.partition(" | ")[2]
"""What the shell on the control plane does to what etcdctl prints."""


def shell(value):
    """That, done by a real shell. Behind the value etcdctl ends a line."""
    bash = ["bash", "-c", f"set -o pipefail; cat | {SHORTENS}"]
    return subprocess.run(
        bash, input=value + b"\n", capture_output=True, check=True
    ).stdout.decode()


def printed(value):
    """The same, quicker."""
    shown = 1
    if value.startswith((b"k8s:enc:aescbc:", b"k8s:enc:secretbox:")):
        shown = VALUE_PREFIX_BYTES
    elif value.startswith(b"k8s"):
        shown = 8 if value.startswith(b"k8s:enc:") else 4
    head, rest = (value + b"\n")[:VALUE_PREFIX_BYTES], (value + b"\n")[VALUE_PREFIX_BYTES:]
    row = head[:shown].hex(" ").split() + ["--"] * len(head[shown:])
    return f" {' '.join(row)}\n{len(rest)}\n"


def stored(value):
    return StoredSecret(SECRET, VERSION, parse_raw_etcd_value(printed(value)), VERSION)


KINDS = [b"k8s", b"k8s\0", b"k8s:enc:", b"k8s:enc:aescbc:", b"k8s:enc:secretbox:", b"{"]
VALUES = st.binary(max_size=300) | st.builds(
    bytes.__add__, st.sampled_from(KINDS), st.binary(max_size=40)
)


@given(VALUES)
def test_the_length_is_read_back_and_of_the_prefix_only_what_is_no_content(value):
    raw = parse_raw_etcd_value(printed(value))
    assert raw.length == len(value)
    assert value.startswith(raw.prefix)
    assert len(raw.prefix) <= {StorageFormat.PLAIN: 4, StorageFormat.OTHER: 8}.get(
        raw.storage_format, VALUE_PREFIX_BYTES
    )
    assert len(raw.prefix) <= 1 or value.startswith(b"k8s")


@pytest.mark.parametrize(
    "value",
    [
        b"k8s:enc:aescbc:v1:aescbckey:\x00\xff",
        b"k8s:enc:secretbox:v1:key:\n\n",
        b"k8s:enc:kms:v2:hunter2:x",
        b"k8s:encrypted?",
        b"k8s\0\n\x0c\n\x02v1\x12\x06Secret\x12\x20hunter2",
        b"k8s",
        b'{"password":"hunter2"}',
        b"hunter2",
        "\uff48hunter2 in wide letters".encode(),
        b"\n\nhunter2\n\n",
        b"/registry/secrets/argocd/repo-infra-https\nk8s:enc:aescbc:v1:k:x",
        b"",
    ],
)
def test_the_control_plane_itself_cuts_the_value(value):
    text = shell(value)
    assert parse_raw_etcd_value(text) == parse_raw_etcd_value(printed(value))
    assert b"hu" not in bytes.fromhex(text.partition("\n")[0].replace("--", ""))


@given(st.text(max_size=60))
def test_any_other_text_is_misread(text):
    for parse in (parse_raw_etcd_value, parse_secret_version):
        with suppress(ParseError):
            parse(text)


def test_nothing_is_an_empty_value_and_an_absent_secret():
    assert parse_raw_etcd_value("0\n").length == 0
    assert parse_secret_version("") is None


@pytest.mark.parametrize(
    "value",
    [
        b"k8s:enc:aescbc:v1:aescbckey:\x00\xff",
        b"k8s:enc:aescbc:v1:aescbckey-2026-08-30T03:37:00Z:\x01",
        b"k8s:enc:secretbox:v1:secretboxkey-2026-08-30T03:37:00Z:\x01",
    ],
)
def test_encrypted(value):
    assert check_secret_encrypted(stored(value)) == ()


@pytest.mark.parametrize("value", [b"k8s\0\n\x0c\n\x02v1\x12\x06Secret", b'{"data":{"userKey":"s'])
def test_plaintext_is_a_finding_that_shows_nothing_of_it(value):
    (finding,) = check_secret_encrypted(stored(value))
    assert "PLAINTEXT" in finding
    assert "userKey" not in finding
    assert "userKey" not in str(summarize_stored_secret(stored(value)))


@pytest.mark.parametrize("value", [b"", b"k8s:enc:kms:v2:key:", b"k8s:enc:", b"anything", b"k8s"])
def test_what_is_neither_is_not_decided(value):
    with pytest.raises(InconclusiveError):
        check_secret_encrypted(stored(value))


def test_another_secret_or_state_is_not_decided():
    good = stored(b"k8s:enc:aescbc:v1:aescbckey:x")
    for after in (None, replace(VERSION, uid="0c5d7f5e-2222"), replace(VERSION, version="1137")):
        with pytest.raises(InconclusiveError):
            check_secret_encrypted(replace(good, after=after))
    with pytest.raises(InconclusiveError):
        check_secret_encrypted(replace(good, before=None, after=None))


def test_the_check_was_over_before_the_secret_was_made():
    made = int(MADE.timestamp())
    require_encryption_checked_first([], SECRET, None)
    require_encryption_checked_first(
        [{PASSED_AT_KEY: made + 60}, {PASSED_AT_KEY: made - 1}], SECRET, VERSION
    )
    for checks in (
        [],
        [{PASSED_AT_KEY: made}],
        [{PASSED_AT_KEY: made + 1}],
        [{PASSED_AT_KEY: "yesterday"}],
        [{}],
    ):
        with pytest.raises(InconclusiveError, match="order not proved"):
            require_encryption_checked_first(checks, SECRET, VERSION)


@pytest.mark.parametrize(
    ("fell", "proved"), [(-20, True), (-10, False), (-5, False), (0, False), (1, True), (60, True)]
)
def test_a_check_that_failed_since_takes_its_worth_away(fell, proved):
    """Green, then red, then the Secret, then green: it was made although the check said no."""
    made = int(MADE.timestamp())
    checks = [
        {PASSED_AT_KEY: made - 30},
        {PASSED_AT_KEY: made - 10},
        {FAILED_AT_KEY: made + fell},
        {PASSED_AT_KEY: made + 90},
    ]
    if proved:
        require_encryption_checked_first(checks, SECRET, VERSION)
        return
    with pytest.raises(InconclusiveError, match=r"after a check .* that failed"):
        require_encryption_checked_first(checks, SECRET, VERSION)
