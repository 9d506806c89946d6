"""Codes for the findings that the suite reacts to, so that it never depends on their text."""

from enum import StrEnum


class FindingCode(StrEnum):
    """What a finding means to the suite. The values are stored in the apply log."""

    SKIPPED = "skipped"
    """The test skipped itself, so it has no result for the cluster."""
    NO_RESTORE = "no-restore"
    """The gate checks the state after a restore, and the log has no restore."""
    PREREQUISITE = "prerequisite"
    """The gate is blocked only because earlier gates have not passed."""
    DEFERRED = "deferred"
    """No further node of a roll can go until the reserved ones have passed."""
    SIGN_OFF_REQUIRED = "sign-off-required"
    """The gate needs an attestation, and none was given."""
    ATTESTATION_REJECTED = "attestation-rejected"
    """The attestation that was given does not contain what the gate requires."""
    NOT_AUTHORIZED = "not-authorized"
    """The gate is a drill, and `--authorize` was not given."""
    LOCKED = "locked"
    """Another run's lock or a latch forbids the drill."""
    CHANGE_NOTHING = "change-nothing"
    """The hint warns against any repair, which would contradict the advice for an undo."""
    SSH_UNREACHABLE = "ssh-unreachable"
    """No SSH connection to the host could be made, or it was lost."""
    UNKNOWN_HOST_KEY = "unknown-host-key"
    """The host's key is in no known_hosts file."""
    LOGIN_REFUSED = "login-refused"
    """The host refused the login, or none was tried because other hosts had refused theirs."""
    OTHER_MACHINE = "other-machine"
    """The host at a node's address has another machine ID, or the CA of another cluster."""
