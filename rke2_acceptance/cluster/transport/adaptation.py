"""Adapts commands to a host's installation of RKE2 and to its login.

Commands are written with RKE2's default paths and with `sudo -n`. This module is the only place
that changes them, both for sending and for `--plan`.

If the inventory states a node's paths, `adapt_request` applies them. Otherwise the runbook uses the
defaults, while health and rolls use a `PathLookupClient`, which reads them from the node.
"""

import re
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Request

_DEFAULTS: Final = Rke2Paths()
DATA_DIR: Final = _DEFAULTS.data_dir
"""The default data directory, which this module replaces with the node's own."""
_FILES_IN_PREFIX: Final = (
    "bin/rke2",
    "bin/rke2-killall.sh",
    "lib/systemd/system/rke2-server.env",
    "lib/systemd/system/rke2-agent.env",
)
_END_OF_NAME: Final = r"(?![\w-]|\.\w)"
# Without `-n`, the word is a command only where one can start. Elsewhere it may be a group's name.
_SUDO: Final = re.compile(
    r"(?:(?<![\w/.-])sudo -n |(?:^|(?<=[`(;&|])|(?<=[:;&|{] ))sudo )(?:-u (?P<user>\S+) )?(?![ -])"
)
# These subcommands do not find the data directory in config.yaml or in the unit's environment.
_NEEDS_DATA_DIR: Final = re.compile(
    r"\brke2 (?:certificate|secrets-encrypt|etcd-snapshot) [a-z][a-z-]*+(?![^;|&\n]*--data-dir)"
)
_KILLALL_COMMAND: Final = re.compile(
    r"""(^|\bsudo (?:-n )?|-- |[;&|] |-c ['"]+)((?:/[\w./@+-]*/)?rke2-killall\.sh)"""
)


def adapt_request[RequestT: Request](cluster: Cluster, request: RequestT) -> RequestT:
    """Return the request as its host receives it. Only a `HostCommand` ever changes."""
    if not isinstance(request, HostCommand) or request.is_literal:
        return request
    command = adapt_command(cluster, request.host, request.command)
    if command == request.command:
        return request
    return replace(request, command=command, is_literal=True)


def adapt_command(cluster: Cluster, host: str, command: str) -> str:
    """Return the command with the host's own paths, and without sudo if the login is root's.

    A host that the cluster does not have is a placeholder of `--plan`, and is treated like the
    first API server.
    """
    if cluster.bastion and host == cluster.bastion.name:
        return command if cluster.bastion.login.sudo else remove_sudo(command)
    if host == WORKSTATION or any(
        machine and machine.name == host for machine in (cluster.gateway, *cluster.proxmox)
    ):
        return command
    node = next((node for node in cluster.nodes if node.name == host), None)
    node = node or next(iter(cluster.api_servers), None)
    if node is None:
        return command
    if node.paths and node.paths != _DEFAULTS:
        command = replace_paths(command, node.paths)
    return command if node.login.sudo else remove_sudo(command)


def remove_sudo(command: str) -> str:
    """Return the command for root on a host that may not have the sudo program."""
    return _SUDO.sub(lambda sudo: f"runuser -u {sudo['user']} -- " if sudo["user"] else "", command)


def replace_paths(command: str, paths: Rke2Paths) -> str:
    """Return the command with these paths in place of the default ones."""
    replacements = {
        f"{_DEFAULTS.prefix}/{name}": f"{paths.prefix.rstrip('/')}/{name}"
        for name in _FILES_IN_PREFIX
    }
    replacements |= {_DEFAULTS.data_dir: paths.data_dir, _DEFAULTS.kubeconfig: paths.kubeconfig}
    # A path that the node itself reported is already right, even if it starts like a default one.
    if paths.data_dir.startswith(f"{_DEFAULTS.data_dir}/"):
        replacements[paths.data_dir] = paths.data_dir
    longest_first = "|".join(map(re.escape, sorted(replacements, key=len, reverse=True)))
    command = re.sub(
        rf"(?<![\w/.])(?:{longest_first}){_END_OF_NAME}",
        lambda path: replacements[path[0]],
        command,
    )
    if paths.data_dir == _DEFAULTS.data_dir:
        return command
    command = _NEEDS_DATA_DIR.sub(lambda call: f"{call[0]} --data-dir {paths.data_dir}", command)
    return _KILLALL_COMMAND.sub(
        lambda call: f"{call[1]}env RKE2_DATA_DIR={paths.data_dir} {call[2]}", command
    )
