"""A simulation of a rotation of the encryption key (captures: k3s-encrypt.out).

The server that rotates uses the new key at once. The others load it when they start, and cannot
read Secrets until then.
"""

from dataclasses import replace
from datetime import timedelta

from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import replayable, starting_hook
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

HASH_ANNOTATION = "rke2.io/encryption-config-hash"
_FINISHED = "reencrypt_finished"


def rotate_key(world: World, host: Host) -> None:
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
        annotations = {HASH_ANNOTATION: f"{stage}-{digest}"}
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
