"""What sets a CLEANUP STOP, what ends it, and what is said of it (F2.enc-ii, G.4)."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.applylog.redaction.redact import REDACTED_MARKER, REDACTOR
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
from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.kube.nodes import NodeList, RegisteredNode
from rke2_acceptance.queries.results import Unknown
from selftests.components.world import wetopi

CLUSTER = wetopi()
CREDENTIALS = [cleanup.get_repository_credential(CLUSTER), cleanup.get_ceph_credential(CLUSTER)]
VERSION = SecretVersion("0c5d7f5e-1111", "12", datetime(2026, 11, 30, tzinfo=UTC))
STOP = CleanupStop("yesterday", VERSION.uid, "Ana at noon: revoked")
SET = {"state": CleanupStopEvent.SET, "why": "plaintext", "uid": "u"}
REVOKED = {"state": CleanupStopEvent.REVOKED, "why": "Ana"}
RELEASED = {"state": CleanupStopEvent.RELEASED}

each_credential = pytest.mark.parametrize("credential", CREDENTIALS, ids=lambda each: each.gate)


def stored(value, secret=CREDENTIALS[0].secret):
    return StoredSecret(secret, VERSION, RawEtcdValue(value, 99), VERSION)


def status(**changes):
    """Check (i), green but for these changes on every control plane."""
    held = {"enabled": True, "hashes_match": True} | changes
    one = EncryptionStatus(stage="start", hash_error="", active="AES-CBC k", **held)
    names = [node.name for node in CLUSTER.control_planes]
    nodes = tuple(
        RegisteredNode(
            name, (), (), False, (), (), (), annotations=(Label(CONFIG_HASH_ANNOTATION, "start-1"),)
        )
        for name in names
    )
    return ClusterEncryption(dict.fromkeys(names, one), NodeList(nodes))


@pytest.mark.parametrize(
    ("events", "stands"),
    [
        ([], None),
        ([SET], CleanupStop("plaintext", "u")),
        ([SET, REVOKED], CleanupStop("plaintext", "u", "Ana")),
        # What was stated before another exposure says nothing of that one.
        ([SET, REVOKED, SET], CleanupStop("plaintext", "u")),
        ([REVOKED, SET], CleanupStop("plaintext", "u")),
        ([SET, RELEASED], None),
        ([SET, REVOKED, RELEASED, REVOKED], None),
        ([SET, RELEASED, SET], CleanupStop("plaintext", "u")),
        ([SET, {"state": "what a later suite writes"}, {}], CleanupStop("plaintext", "u")),
        ([{"state": CleanupStopEvent.SET, "uid": None}], CleanupStop("", "")),
    ],
)
def test_a_stop_stands_until_it_is_released(events, stands):
    assert cleanup.find_active_cleanup_stop(events) == stands


@each_credential
def test_all_three_together_end_it(credential):
    assert cleanup.check_cleanup_stop_releasable(credential, STOP, "", status(), CLUSTER) == ()


@each_credential
@pytest.mark.parametrize("gone", [True, False])
@pytest.mark.parametrize("revoked", [True, False])
@pytest.mark.parametrize("green", [True, False, None])
def test_none_of_the_three_is_enough_and_each_that_is_missing_is_named(
    credential, gone, revoked, green
):
    if gone and revoked and green:
        return
    stop = STOP if revoked else CleanupStop(STOP.reason, STOP.uid)
    remains = cleanup.describe_remaining_secret(credential, None if gone else VERSION, "")
    seen = status(enabled=green is not False)
    if green is None:
        seen = ClusterEncryption(
            seen.statuses | {"rke-cp01": Unknown("cp01 is silent")}, seen.registered
        )
    try:
        (why,) = cleanup.check_cleanup_stop_releasable(credential, stop, remains, seen, CLUSTER)
        assert not gone or green is False
    except InconclusiveError as undecided:
        why = str(undecided)
        assert gone
        assert green is not False
    assert ("is there (UID" in why) is not gone
    assert (credential.delete_command in why) is not gone
    assert ("needs your word" in why) is not revoked
    assert (credential.attest_command in why) is not revoked
    assert ("is not enabled" in why) is (green is False)
    assert ("cp01 is silent" in why) is (green is None)


@each_credential
def test_what_is_said_has_every_step_and_how_to_do_it(credential):
    said = cleanup.build_cleanup_stop_finding(credential, stored(b"k8s\0", credential.secret), "")
    for part in (
        "PLAINTEXT",
        credential.delete_command,
        f"--gate={credential.gate} --authorize=NAME --scope={credential.gate}",
        "cannot be undone",
        credential.local_cleanup,
        credential.stop_instruction,
        credential.revoke_instruction,
        f'--attest="{credential.gate}=',
        "Make no new Secret",
    ):
        assert part in said
    done = cleanup.build_cleanup_stop_finding(credential, stored(b"k8s\0"), "it is deleted")
    assert "1. it is deleted\n2. " in done
    assert credential.delete_command not in done


def said_of(secret):
    """Every sentence that names it."""
    said = []
    for credential in CREDENTIALS:
        said += [
            cleanup.build_cleanup_stop_finding(credential, stored(b"k8s\0", secret), ""),
            cleanup.describe_remaining_secret(credential, VERSION, ""),
            credential.no_undo_warning,
        ]
    said += check_secret_encrypted(stored(b"{", secret))
    said += cleanup.check_admin_password_encrypted(stored(b"{", secret))
    for value in (b"", b"k8s:enc:", b"x"):
        with pytest.raises(InconclusiveError) as undecided:
            check_secret_encrypted(stored(value, secret))
        said.append(str(undecided.value))
    return said


@pytest.mark.parametrize("name", ["argocd-initial-admin-secret", "token", "my-password", "x"])
def test_nothing_of_what_is_said_looks_like_a_secret_to_the_log(name):
    secret = SecretRef("argocd", name)
    for sentence in said_of(secret):
        assert REDACTOR.redact_text(sentence) == sentence
    assert REDACTED_MARKER not in str(
        REDACTOR.redact_value(summarize_stored_secret(stored(b"k8s:enc:aescbc:v1:", secret)))
    )


@pytest.mark.parametrize("value", [b"k8s\0", b"{"])
def test_plaintext_exposes_whatever_the_api_says(value):
    seen = stored(value)
    assert seen.is_plaintext
    assert StoredSecret(seen.secret, None, seen.raw, None).is_plaintext


@pytest.mark.parametrize("value", [b"", b"k8s:enc:aescbc:v1:", b"k8s:enc:", b"k8s", b"x"])
def test_nothing_else_does(value):
    assert not stored(value).is_plaintext


def test_a_uid_is_sure_only_if_it_was_the_same_before_and_after():
    seen = stored(b"k8s\0")
    other = SecretVersion(VERSION.uid, "13", VERSION.created)
    assert seen.uid == VERSION.uid
    assert StoredSecret(seen.secret, VERSION, seen.raw, other).uid == ""
    assert StoredSecret(seen.secret, VERSION, seen.raw, None).uid == ""
    assert StoredSecret(seen.secret, None, seen.raw, VERSION).uid == ""


def test_a_first_password_that_goes_while_it_is_read_is_gone():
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
