"""A simulation of `rke2 secrets-encrypt` and of key rotation (captures: k3s-encrypt.out).

The server that rotates uses the new key at once. The others load it when they start, and cannot
read Secrets until then.
"""

import json
from dataclasses import replace
from datetime import timedelta

from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import replayable, starting_hook
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.host import EncryptionState, Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation, UsageError, parse_arguments

_HASH_ANNOTATION = "rke2.io/encryption-config-hash"
_FINISHED = "reencrypt_finished"


def _rotate_key(world: World, host: Host) -> None:
    """Encrypt all Secrets with a new key, and record that for the next process."""
    now = world.now(host)
    # Two rotations in the lab can take less than the second by which the names differ.
    while (key := f"aescbckey-{now:%Y-%m-%dT%H:%M:%SZ}") <= world.maintenance.encryption_key:
        now += timedelta(seconds=1)
    _switch_key(world, host, key)
    world.rolls.history.record("key-rotated", host.name, key=key)


def _switch_key(world: World, host: Host, key: str) -> None:
    """Make this the key of the datastore and of the server that rotates."""
    state = world.maintenance
    state.previous_encryption_key, state.encryption_key = host.encryption.key, key
    state.key_rotated_in_roll, state.key_rotated_on = world.rolls.roll_id, host.name
    set_key(world, host, key, "reencrypt_active" if state.reencryption_hangs else _FINISHED)


def set_key(world: World, host: Host, key: str, stage: str) -> None:
    """Set the key and the stage of a server, and the annotation that it derives from them."""
    host.encryption = replace(host.encryption, key=key, stage=stage)
    if world.objects.peek("Node", "", host.name):
        digest = world.seed.derive_hex("encryption", key, digits=64)
        annotations = {_HASH_ANNOTATION: f"{stage}-{digest}"}
        world.objects.merge("Node", "", host.name, {"metadata": {"annotations": annotations}})


@starting_hook
def load_current_key(world: World, host: Host) -> None:
    """Load the key from the datastore, as a server does when it starts."""
    if world.maintenance.encryption_key and host.machine.runs_api_server:
        set_key(world, host, world.maintenance.encryption_key, _FINISHED)


def can_read_secrets(world: World, host: Host) -> bool:
    """Return whether the server has the key with which the Secrets are encrypted."""
    return world.maintenance.encryption_key in ("", host.encryption.key)


@replayable("key-rotated")
def _replay_rotation(world: World, action: Action) -> None:
    """Rotate to the key that the earlier process chose."""
    _switch_key(world, world.hosts[action.node], action.details["key"])


async def run_secrets_encrypt(call: Invocation, arguments: list[str]) -> int:
    """Simulate `rotate-keys` and `status [-o json]`. Any other output format prints text."""
    error_template = "Incorrect Usage: flag provided but not defined: {flag}"
    options = parse_arguments(
        arguments, value_flags=("-o", "--output"), name="rke2", error_template=error_template
    )
    if options.positional not in (["status"], ["rotate-keys"]):
        raise UsageError(f"No help topic for '{' '.join(options.positional)}'", 3)
    host, world = call.host, call.world
    if "supervisor" not in host.processes:
        return journal.fail_with_fatal_log(
            call,
            'failed to get CA certs: Get "https://127.0.0.1:9345/cacerts": dial tcp '
            "127.0.0.1:9345: connect: connection refused",
        )
    if host.rke2.is_preparing:
        return journal.fail_with_fatal_log(call, "failed to get CA certs: starting")
    if not world.is_api_ready(host):
        error = "secret-encrypt error ID 59737"
        journal.write_rke2_journal_entry(world, host, "error", f"{error}: runtime core not ready")
        return journal.fail_with_fatal_log(
            call, f"see server log for details: Internal error occurred: {error}"
        )
    encryption, hash_error = host.encryption, _find_hash_mismatch(call)
    if options.positional == ["rotate-keys"]:
        if hash_error or not encryption.enabled:
            error = "secret-encrypt error ID 36868"
            reason = hash_error or "secrets encryption is not enabled"
            journal.write_rke2_journal_entry(world, host, "error", f"{error}: {reason}")
            return journal.fail_with_fatal_log(call, f"see server log for details: {error}")
        _rotate_key(world, host)
        call.print_lines("keys rotated, reencryption finished")
    elif options.get("-o", "--output") == "json":
        call.print_lines(json.dumps(_build_status_document(encryption, hash_error), indent="\t"))
    else:
        call.write(_format_status(encryption, hash_error))
    return 0


def _find_hash_mismatch(call: Invocation) -> str:
    """Return a message if two nodes have different encryption hashes, or an empty string.

    Nodes without the annotation are skipped.
    """
    node_by_hash: dict[str, str] = {}
    for node in call.world.get_host_store(call.host).iterate("Node"):
        if config_hash := node["metadata"].get("annotations", {}).get(_HASH_ANNOTATION):
            node_by_hash.setdefault(config_hash, node["metadata"]["name"])
    names = list(node_by_hash.values())
    return f"hash does not match between {names[0]} and {names[1]}" if names[1:] else ""


def _build_status_document(encryption: EncryptionState, hash_error: str) -> dict[str, object]:
    """Build the JSON output of `rke2 secrets-encrypt status`."""
    key = f"{encryption.kind} {encryption.key}"
    document = {"stage": encryption.stage, "activekey": key, "enable": encryption.enabled}
    document |= {"hasherror": hash_error} if hash_error else {"hashmatch": True}
    return document if encryption.enabled else document | {"activekey": "", "inactivekeys": [key]}


def _format_status(encryption: EncryptionState, hash_error: str) -> str:
    """Return the text output of `rke2 secrets-encrypt status`."""
    mark = " *" if encryption.enabled else "  "
    return (
        f"Encryption Status: {'Enabled' if encryption.enabled else 'Disabled'}\n"
        f"Current Rotation Stage: {encryption.stage}\n"
        f"Server Encryption Hashes: {hash_error or 'All hashes match'}\n"
        "\n"
        "Active  Key Type  Name\n"
        "------  --------  ----\n"
        f"{mark}      {encryption.kind}   {encryption.key}\n"
        "\n"
    )
