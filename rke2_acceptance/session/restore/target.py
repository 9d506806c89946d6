"""Decides how the printed commands of a restore name the cluster and reach its hosts."""

import os
import shlex
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

lazy import pytest

from rke2_acceptance.cluster.transport.ssh.export import format_ssh_config
from rke2_acceptance.operations.discovery.draft import Draft, build_draft
from rke2_acceptance.operations.restore.attempt import DOWNLOAD_DIRECTORY, Workspace
from rke2_acceptance.operations.restore.commands import CommandFormatter
from rke2_acceptance.operations.restore.sources import list_numbered_paths
from rke2_acceptance.records.standing.commands import parse_target_options
from rke2_acceptance.session.state import CLIENT, CLUSTER
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient


@dataclass(frozen=True, slots=True)
class StoredDraft:
    """The draft of a discovered cluster, and the inventory that it was written to."""

    draft: Draft
    path: Path


def get_workspace(config: pytest.Config) -> Workspace:
    """Return the directory of the cluster's restore."""
    return Workspace(Path(config.option.reports, config.stash[CLUSTER].name, "restore").absolute())


def get_download_directory(config: pytest.Config) -> Path:
    """Return where a file from a server is to be copied."""
    if config.option.lab or not os.access(os.curdir, os.W_OK):
        return get_workspace(config).path
    return Path.cwd() / DOWNLOAD_DIRECTORY


def store_draft(config: pytest.Config) -> StoredDraft:
    """Write the discovered cluster down, because discovery needs the API that a restore stops."""
    draft = build_draft(config.stash[CLUSTER], config.stash[CLIENT])
    return StoredDraft(draft, write_inventory(draft.render(), get_workspace(config)))


def write_inventory(text: str, workspace: Workspace) -> Path:
    """Store an inventory beside any other one, which an open restore may be using."""
    for path in list_numbered_paths(workspace.path / "inventory.yaml"):
        if not os.path.lexists(path):
            break
        with suppress(OSError):
            if path.read_bytes() == text.encode():
                break
    return workspace.write(path.name, text)


def list_target_options(config: pytest.Config, inventory: Path | None) -> list[str]:
    """Return the options that name this cluster, with any inventory in place of `--ssh`."""
    command = shlex.join(config.invocation_params.args)
    options = parse_target_options(command)
    if config.option.sudo_password_file and not can_be_read_again(config.option.sudo_password_file):
        options = [word for word in options if not word.startswith("--sudo-password-file")]
        options.append("--ask-sudo-password")
    if config.option.lab or inventory is None:
        return options
    replaced = ("--ssh=", "--inventory=", "--sudo-password-hosts")
    kept = [word for word in options if not word.startswith(replaced)]
    if password := config.stash[CLIENT].bastion.sudo_password:
        cluster = config.stash[CLUSTER]
        permitted = password.list_permitted_nodes(cluster)
        if len(permitted) < len(cluster.nodes):
            kept.append(f"--sudo-password-hosts={','.join(permitted)}")
    return [f"--inventory={inventory}", *kept]


def can_be_read_again(path: str) -> bool:
    """Return whether a later command can use this file too, which is not so for a pipe."""
    is_descriptor = path.startswith(("/dev/fd/", "/dev/stdin", "/proc/"))
    return not is_descriptor and os.path.isfile(os.path.expanduser(path))  # noqa: PTH111, PTH113


def create_formatter(config: pytest.Config, client: RemoteClient) -> CommandFormatter:
    """Return the formatter of commands that log in as this client does."""
    cluster = config.stash[CLUSTER]
    hosts = [cluster.admin_host, *(node.name for node in cluster.nodes)]
    return CommandFormatter(
        cluster,
        get_workspace(config),
        partial(format_ssh_config, client.bastion, hosts),
        sudo_password=client.bastion.sudo_password,
        sudo_password_file=config.option.sudo_password_file,
        runs_on_workstation=not config.option.lab,
    )
