"""Tests of how a CLEANUP STOP is set, released and reported (F2.enc-ii, G.4)."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.kube.model import Metadata
from rke2_acceptance.cluster.queries.kube.nodes import NodeList, RegisteredNode
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.secrets import cleanup_stop as cleanup
from rke2_acceptance.components.secrets.at_rest import (
    RawEtcdValue,
    SecretRef,
    SecretVersion,
    StoredSecret,
    check_secret_encrypted,
    summarize_stored_secret,
)
from rke2_acceptance.components.secrets.cleanup_stop import CleanupStop, CleanupStopEvent
from rke2_acceptance.components.secrets.encryption import (
    CONFIG_HASH_ANNOTATION,
    ClusterEncryption,
    EncryptionStatus,
)
from rke2_acceptance.records.applylog.redaction.redact import REDACTED_MARKER, REDACTOR
from selftests.components.world import wetopi

CLUSTER = wetopi()
CREDENTIALS = [cleanup.get_repository_credential(CLUSTER), cleanup.get_ceph_credential(CLUSTER)]
VERSION = SecretVersion("0c5d7f5e-1111", "12", datetime(2026, 11, 30, tzinfo=UTC))
STOP = CleanupStop("yesterday", VERSION.uid, "Ana at noon: revoked")
SET = {"state": CleanupStopEvent.SET, "why": "plaintext", "uid": "u"}
REVOKED = {"state": CleanupStopEvent.REVOKED, "why": "Ana"}
RELEASED = {"state": CleanupStopEvent.RELEASED}

each_credential = pytest.mark.parametrize(
    "credential", CREDENTIALS, ids=lambda credential: credential.gate
)


def stored(value, secret=CREDENTIALS[0].secret):
    return StoredSecret(secret, VERSION, RawEtcdValue(value, 99), VERSION)


def status(**changes):
    """Return a passing status of check (i), with these changes on every server."""
    fields = {"enabled": True, "hashes_match": True} | changes
    server_status = EncryptionStatus(stage="start", hash_error="", active="AES-CBC k", **fields)
    names = [node.name for node in CLUSTER.control_planes]
    nodes = tuple(
        RegisteredNode(Metadata(name, annotations={CONFIG_HASH_ANNOTATION: "start-1"}))
        for name in names
    )
    return ClusterEncryption(dict.fromkeys(names, server_status), NodeList(nodes))


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([], None),
        ([SET], CleanupStop("plaintext", "u")),
        ([SET, REVOKED], CleanupStop("plaintext", "u", "Ana")),
        # An attestation does not cover a later exposure.
        ([SET, REVOKED, SET], CleanupStop("plaintext", "u")),
        ([REVOKED, SET], CleanupStop("plaintext", "u")),
        ([SET, RELEASED], None),
        ([SET, REVOKED, RELEASED, REVOKED], None),
        ([SET, RELEASED, SET], CleanupStop("plaintext", "u")),
        ([SET, {"state": "what a later suite writes"}, {}], CleanupStop("plaintext", "u")),
        ([{"state": CleanupStopEvent.SET, "uid": None}], CleanupStop("", "")),
    ],
)
def test_a_stop_is_active_until_it_is_released(events, expected):
    assert cleanup.find_active_cleanup_stop(events) == expected


@each_credential
def test_a_stop_is_releasable_when_all_three_conditions_are_met(credential):
    assert cleanup.check_cleanup_stop_releasable(credential, STOP, "", status(), CLUSTER) == ()


@each_credential
@pytest.mark.parametrize("gone", [True, False])
@pytest.mark.parametrize("revoked", [True, False])
@pytest.mark.parametrize("enabled", [True, False, None])
def test_every_unmet_condition_is_named(credential, gone, revoked, enabled):
    if gone and revoked and enabled:
        return
    stop = STOP if revoked else CleanupStop(STOP.reason, STOP.uid)
    remains = cleanup.describe_remaining_secret(credential, None if gone else VERSION, "")
    encryption = status(enabled=enabled is not False)
    if enabled is None:
        encryption = ClusterEncryption(
            encryption.statuses | {"rke-cp01": Unknown("cp01 is silent")}, encryption.registered
        )
    try:
        (message,) = cleanup.check_cleanup_stop_releasable(
            credential, stop, remains, encryption, CLUSTER
        )
        assert not gone or enabled is False
    except InconclusiveError as error:
        message = str(error)
        assert gone
        assert enabled is not False
    assert ("exists (UID" in message) is not gone
    assert (credential.delete_command in message) is not gone
    assert ("sign-off required" in message) is not revoked
    assert (credential.attest_command in message) is not revoked
    assert ("is not enabled" in message) is (enabled is False)
    assert ("cp01 is silent" in message) is (enabled is None)


@each_credential
def test_the_finding_lists_every_cleanup_step(credential):
    finding = cleanup.build_cleanup_stop_finding(
        credential, stored(b"k8s\0", credential.secret), ""
    )
    for part in (
        "PLAINTEXT",
        credential.delete_command,
        f"--gate={credential.gate} --authorize=NAME --scope={credential.gate}",
        "cannot be undone",
        credential.local_cleanup,
        credential.stop_instruction,
        credential.revoke_instruction,
        f'--attest="{credential.gate}=',
        "Create no new Secret",
    ):
        assert part in finding
    done = cleanup.build_cleanup_stop_finding(credential, stored(b"k8s\0"), "it is deleted")
    assert "1. it is deleted\n2. " in done
    assert credential.delete_command not in done


def list_messages(secret):
    """Return every message that names the Secret."""
    messages = []
    for credential in CREDENTIALS:
        messages += [
            cleanup.build_cleanup_stop_finding(credential, stored(b"k8s\0", secret), ""),
            cleanup.describe_remaining_secret(credential, VERSION, ""),
            credential.no_undo_warning,
        ]
    messages += check_secret_encrypted(stored(b"{", secret))
    messages += cleanup.check_admin_password_encrypted(stored(b"{", secret))
    for value in (b"", b"k8s:enc:", b"x"):
        with pytest.raises(InconclusiveError) as raised:
            check_secret_encrypted(stored(value, secret))
        messages.append(str(raised.value))
    return messages


@pytest.mark.parametrize("name", ["argocd-initial-admin-secret", "token", "my-password", "x"])
def test_no_message_is_altered_by_redaction(name):
    secret = SecretRef("argocd", name)
    for sentence in list_messages(secret):
        assert REDACTOR.redact_text(sentence) == sentence
    assert REDACTED_MARKER not in str(
        REDACTOR.redact_value(summarize_stored_secret(stored(b"k8s:enc:aescbc:v1:", secret)))
    )


@pytest.mark.parametrize("value", [b"k8s\0", b"{"])
def test_plaintext_counts_even_if_the_api_has_no_secret(value):
    stored_secret = stored(value)
    assert stored_secret.is_plaintext
    assert StoredSecret(stored_secret.secret, None, stored_secret.raw, None).is_plaintext


@pytest.mark.parametrize("value", [b"", b"k8s:enc:aescbc:v1:", b"k8s:enc:", b"k8s", b"x"])
def test_other_formats_are_not_plaintext(value):
    assert not stored(value).is_plaintext


def test_the_uid_is_known_only_if_the_version_did_not_change():
    stored_secret = stored(b"k8s\0")
    other = SecretVersion(VERSION.uid, "13", VERSION.created)
    assert stored_secret.uid == VERSION.uid
    assert StoredSecret(stored_secret.secret, VERSION, stored_secret.raw, other).uid == ""
    assert StoredSecret(stored_secret.secret, VERSION, stored_secret.raw, None).uid == ""
    assert StoredSecret(stored_secret.secret, None, stored_secret.raw, VERSION).uid == ""


def test_an_admin_secret_deleted_during_the_read_passes_unless_plaintext():
    secret = cleanup.get_argocd_admin_secret_ref(CLUSTER)
    for before in (None, VERSION):
        for value in (b"", b"k8s:enc:aescbc:v1:"):
            assert (
                cleanup.check_admin_password_encrypted(
                    StoredSecret(secret, before, RawEtcdValue(value, 9), None)
                )
                == ()
            )
        assert cleanup.check_admin_password_encrypted(
            StoredSecret(secret, before, RawEtcdValue(b"{", 9), None)
        )
