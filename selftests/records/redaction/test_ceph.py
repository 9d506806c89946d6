"""Ceph's keys are redacted however they are damaged, and the name of their Secret is kept."""

import base64
import json
import struct

import pytest

from rke2_acceptance.records.applylog.redaction.redact import Redactor, redact

UNDECODABLE = "2027-01-02T09:01:54.607+0000 7f68be37f380 -1 auth: failed to decode key '{}'\n"
BAD_KEYRING = "error setting modifier for [client.csi] type=key val={}: Malformed input\n"
LAST_LINE = "rbd: couldn't connect to the cluster!"


def build_key(key_type, length):
    header = struct.pack("<HIIH", key_type, 1_790_000_000, 123_456_789, length)
    return base64.b64encode(header + bytes(range(200, 200 + length))).decode()


KEYS = pytest.mark.parametrize("key", [build_key(1, 16), build_key(2, 32)], ids=["aes", "aes256k"])


@KEYS
@pytest.mark.parametrize("message", [UNDECODABLE, BAD_KEYRING, "rbd --key={} ls\n", "a\\t{}, "])
def test_a_key_of_any_length_is_redacted(key, message):
    for length in range(17, len(key) + 1):
        text = message.format(key[:length]) + LAST_LINE
        assert redact(text) == message.format("[redacted]") + LAST_LINE


@KEYS
@pytest.mark.parametrize("message", [UNDECODABLE, BAD_KEYRING])
@pytest.mark.parametrize("encode", [str, json.dumps, repr])
def test_whatever_ceph_quotes_as_a_key_is_redacted(key, message, encode):
    for damaged in (key[3:], f"{key[:20]} {key[20:]}", f"'{key[1:]}'", f"{key[1:]}\n"):
        cleaned = redact(encode(message.format(damaged) + LAST_LINE))
        assert key[24:32] not in cleaned
        assert "connect to the cluster" in cleaned


@KEYS
def test_a_key_is_redacted_as_a_secret_encodes_it(key):
    encoded = base64.b64encode(key[:-3].encode()).decode()
    assert redact(f"got {encoded} instead") == "got [redacted] instead"


def test_a_fingerprint_and_an_empty_key_are_kept():
    for text in (f"SHA256:AQB{'x7' * 20} is unknown", UNDECODABLE.format("") + LAST_LINE):
        assert redact(text) == text


@pytest.fixture
def redactor():
    redactor = Redactor()
    redactor.declare_secret_object("kube-system", "csi-rbd-secret")
    redactor.declare_secret_object("kube-system", "ceph-login-2")
    return redactor


@pytest.mark.parametrize(
    "text",
    [
        "pool kubernetes, secret: csi-rbd-secret",
        "Secret: kube-system/csi-rbd-secret, pool kubernetes",
        "pool=kubernetes secret=ceph-login-2.",
        'pool kubernetes (ceph_secret: "ceph-login-2")',
        "pool kubernetes, secret: `ceph-login-2`",
        "csi-rbd-secret: created by hand",
        "secret: csi-rbd-secret: created by hand",
    ],
)
def test_the_name_of_a_known_secret_is_kept(redactor, text):
    for form in (text, json.dumps({"text": text}), f"pytest '--attest=F2.pre={text}' --lab"):
        assert redactor.redact_text(form) == form


@pytest.mark.parametrize(
    "text",
    [
        "secret: zq9xhunter2",
        "secret: csi-rbd-secret-zq9xhunter2",
        "secret: ceph-login-2!zq9xhunter2",
        'secret: "ceph-login-2 zq9xhunter2"',
        "secret: csi-rbd-secret, password: zq9xhunter2",
        "secret: csi-rbd-secret: zq9xhunter2",
        "password: csi-rbd-secret zq9xhunter2",
    ],
)
def test_a_value_beside_such_a_name_is_redacted(redactor, text):
    assert "zq9xhunter2" not in redactor.redact_text(text)


@pytest.mark.parametrize("ending", ["not found", "is forbidden: no access"])
def test_the_attachers_error_about_its_secret_is_kept(ending):
    text = f'failed to load secret "default/csi-rbd-secret": secrets "csi-rbd-secret" {ending}'
    for form in (text, json.dumps({"message": text})):
        assert redact(form) == form


@pytest.mark.parametrize(
    "text",
    [
        'failed to load secret "default/csi-rbd-secret": Invented4711 "csi" not found',
        'failed to load secret "default/csi-rbd-secret": secretsInvented4711 "csi" not found',
        'failed to load secret "a/csi-secret": secrets "csi" not found, password: Invented4711',
        'password: secrets "csi" not found Invented4711',
    ],
)
def test_a_secret_in_text_like_the_attachers_error_is_redacted(text):
    assert "Invented4711" not in redact(text)
