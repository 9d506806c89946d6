"""The bastion's infrastructure checkout, in which one commit enables Ceph routing (F1)."""

from typing import Final

from machines import topology
from machines.container import Container

CHECKOUT_NAME: Final = "wetopi-infrastructure"
GROUP_VARS_PATH: Final = "ansible/inventories/prod/group_vars/all.yml"
_BASTION: Final = Container(topology.BASTION)
CHECKOUT_DIR: Final = f"/home/{topology.SSH_USER}/{CHECKOUT_NAME}"
_USER_ID: Final = 1000


def create_bastion_checkout() -> None:
    """Create the checkout with Ceph routing disabled.

    Raises:
        LabError: Git failed.
    """
    _run_as_user("git", "init", "--quiet", "--initial-branch=main", CHECKOUT_DIR)
    _commit_group_vars("Keep Ceph routing off until its gates are green", routing_enabled=False)


def enable_ceph_routing() -> None:
    """Commit the change that enables Ceph routing with the allocated address.

    Raises:
        LabError: Git failed.
    """
    _commit_group_vars("Route the nodes to Ceph", routing_enabled=True)


def commit_paths(message: str, *paths: str) -> None:
    """Commit the paths as the SSH user and move `origin/main` to the new commit.

    Raises:
        LabError: Git failed.
    """
    _run_as_user("git", "-C", CHECKOUT_DIR, "add", *paths)
    identity = ("-c", "user.name=Machines Lab", "-c", f"user.email=lab@{topology.BASTION.name}")
    _run_as_user("git", "-C", CHECKOUT_DIR, *identity, "commit", "--quiet", f"--message={message}")
    _run_as_user("git", "-C", CHECKOUT_DIR, "update-ref", "refs/remotes/origin/main", "HEAD")


def render_group_vars(*, routing_enabled: bool) -> str:
    """Return the group variables that the `nat_gateway` role reads, as YAML."""
    address = str(topology.CEPH_GATEWAY.ip) if routing_enabled else '""'
    return (
        "---\n"
        f"natgw_node_lan: {topology.NODE_LAN}\n"
        "\n"
        "# ADR-0004: routed, not NAT. Off until F1's preconditions are recorded.\n"
        f"natgw_ceph_routing_enabled: {str(routing_enabled).lower()}\n"
        f"natgw_ceph_address: {address}\n"
    )


def _commit_group_vars(message: str, *, routing_enabled: bool) -> None:
    """Commit Ansible group variables on the bastion that turn Ceph routing on or off."""
    _run_as_user("install", "-d", f"{CHECKOUT_DIR}/{GROUP_VARS_PATH.rpartition('/')[0]}")
    _BASTION.write_file(
        f"{CHECKOUT_DIR}/{GROUP_VARS_PATH}",
        render_group_vars(routing_enabled=routing_enabled),
        owner=_USER_ID,
    )
    commit_paths(message, GROUP_VARS_PATH)


def _run_as_user(*argv: str) -> None:
    """Run a command on the bastion as the SSH user instead of root."""
    _BASTION.check_output("runuser", "-u", topology.SSH_USER, "--", *argv)
