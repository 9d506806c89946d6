"""Faults on the workstation that violate the preconditions of phase 0."""

from typing import Final

from machines import dirs, topology, workstation
from machines.fault import Fault

_SECOND_SERVER: Final = topology.CONTROL_PLANES[1]
_TASKS_PATH: Final = "ansible/roles/rke2-server/tasks/main.yml"


def _modify_checkout() -> None:
    """Make an uncommitted change in the workstation's infrastructure Git checkout."""
    with (dirs.get_state_dir() / workstation.INFRASTRUCTURE_DIR / _TASKS_PATH).open("a") as stream:
        stream.write("# a change that nobody reviewed\n")


def _reset_checkout(_: str) -> None:
    """Reset the workstation's infrastructure Git checkout to `origin/main`."""
    workstation.run_git("reset", "--quiet", "--hard", "origin/main")


def _make_token_world_readable() -> None:
    """Make the join token file on the workstation readable by all users."""
    (dirs.get_state_dir() / workstation.NODE_TOKEN_PATH).chmod(0o644)


def _make_token_private(_: str) -> None:
    """Make the join token file on the workstation readable only by its owner."""
    (dirs.get_state_dir() / workstation.NODE_TOKEN_PATH).chmod(0o600)


def _remove_proxy_jump() -> None:
    """Rewrite `hosts.json` so that the second server has no SSH jump through the bastion."""
    workstation.write_hosts_json(without_jump=_SECOND_SERVER)


def _restore_hosts_json(_: str) -> None:
    """Rewrite the workstation's `hosts.json` with its correct content."""
    workstation.write_hosts_json()


FAULTS: Final = (
    Fault(
        "checkout-dirty",
        "the infrastructure checkout has a change that is not committed",
        _modify_checkout,
        _reset_checkout,
        phase=topology.Phase.ZERO,
    ),
    Fault(
        "token-readable",
        "the join token on the workstation is world-readable",
        _make_token_world_readable,
        _make_token_private,
        phase=topology.Phase.ZERO,
    ),
    Fault(
        "jump-missing",
        f"the rendered inventory reaches {_SECOND_SERVER.name} without the bastion",
        _remove_proxy_jump,
        _restore_hosts_json,
        phase=topology.Phase.ZERO,
    ),
)
