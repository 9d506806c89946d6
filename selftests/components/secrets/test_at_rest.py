"""Tests of how a Secret's value in etcd is read, and of the order of check and creation."""

import subprocess
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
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
from selftests.components.world import wetopi

CLUSTER = wetopi()

SECRET = SecretRef("kube-system", "csi-rbd-secret")
CREATED = datetime(2026, 8, 30, 3, 0, 10, tzinfo=UTC)
VERSION = SecretVersion("0c5d7f5e-1111-4222-8333-944455566677", "1136", CREATED)


MASK_PIPELINE = _build_raw_value_command(CLUSTER, SECRET).command.partition(" | ")[2]
"""The shell pipeline that truncates and masks etcdctl's output on the node."""


def shell(value):
    """Run the pipeline in a real shell on the value, with the newline that etcdctl appends."""
    bash = ["bash", "-c", f"set -o pipefail; cat | {MASK_PIPELINE}"]
    return subprocess.run(
        bash, input=value + b"\n", capture_output=True, check=True
    ).stdout.decode()


def printed(value):
    """Return the same output as `shell`, computed in Python for speed."""
    visible = 1
    if value.startswith((b"k8s:enc:aescbc:", b"k8s:enc:secretbox:")):
        visible = VALUE_PREFIX_BYTES
    elif value.startswith(b"k8s"):
        visible = 8 if value.startswith(b"k8s:enc:") else 4
    head, rest = (value + b"\n")[:VALUE_PREFIX_BYTES], (value + b"\n")[VALUE_PREFIX_BYTES:]
    row = head[:visible].hex(" ").split() + ["--"] * len(head[visible:])
    return f" {' '.join(row)}\n{len(rest)}\n"


def stored(value):
    return StoredSecret(SECRET, VERSION, parse_raw_etcd_value(printed(value)), VERSION)


KINDS = [b"k8s", b"k8s\0", b"k8s:enc:", b"k8s:enc:aescbc:", b"k8s:enc:secretbox:", b"{"]
VALUES = st.binary(max_size=300) | st.builds(
    bytes.__add__, st.sampled_from(KINDS), st.binary(max_size=40)
)


@given(VALUES)
def test_only_the_length_and_a_safe_prefix_are_parsed(value):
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
def test_the_value_is_masked_on_the_node(value):
    text = shell(value)
    assert parse_raw_etcd_value(text) == parse_raw_etcd_value(printed(value))
    assert b"hu" not in bytes.fromhex(text.partition("\n")[0].replace("--", ""))


@given(st.text(max_size=60))
def test_any_text_parses_or_is_a_parse_error(text):
    for parse in (parse_raw_etcd_value, parse_secret_version):
        with suppress(ParseError):
            parse(text)


def test_empty_output_means_no_value_and_no_secret():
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
def test_an_unknown_format_is_inconclusive(value):
    with pytest.raises(InconclusiveError):
        check_secret_encrypted(stored(value))


def test_a_changed_or_missing_secret_is_inconclusive():
    good = stored(b"k8s:enc:aescbc:v1:aescbckey:x")
    for after in (None, replace(VERSION, uid="0c5d7f5e-2222"), replace(VERSION, version="1137")):
        with pytest.raises(InconclusiveError):
            check_secret_encrypted(replace(good, after=after))
    with pytest.raises(InconclusiveError):
        check_secret_encrypted(replace(good, before=None, after=None))


def test_the_check_must_pass_before_the_secret_is_created():
    created_at = int(CREATED.timestamp())
    require_encryption_checked_first([], SECRET, None)
    require_encryption_checked_first(
        [{PASSED_AT_KEY: created_at + 60}, {PASSED_AT_KEY: created_at - 1}], SECRET, VERSION
    )
    for checks in (
        [],
        [{PASSED_AT_KEY: created_at}],
        [{PASSED_AT_KEY: created_at + 1}],
        [{PASSED_AT_KEY: "yesterday"}],
        [{}],
    ):
        with pytest.raises(InconclusiveError, match="order not proved"):
            require_encryption_checked_first(checks, SECRET, VERSION)


@pytest.mark.parametrize(
    ("failed_offset", "proved"),
    [(-20, True), (-10, False), (-5, False), (0, False), (1, True), (60, True)],
)
def test_a_later_failure_invalidates_an_earlier_pass(failed_offset, proved):
    """A Secret that was created after a failed check is not covered by an earlier pass."""
    created_at = int(CREATED.timestamp())
    checks = [
        {PASSED_AT_KEY: created_at - 30},
        {PASSED_AT_KEY: created_at - 10},
        {FAILED_AT_KEY: created_at + failed_offset},
        {PASSED_AT_KEY: created_at + 90},
    ]
    if proved:
        require_encryption_checked_first(checks, SECRET, VERSION)
        return
    with pytest.raises(InconclusiveError, match=r"after a check .* that failed"):
        require_encryption_checked_first(checks, SECRET, VERSION)
