"""Removal, by exact name, of what the restore kept as a precaution. It follows F6-2R."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rke2_acceptance.components.restore.reset import get_reset_unit_name
from rke2_acceptance.components.restore.snapshot.take import remove_markers
from rke2_acceptance.drills.step import Step
from rke2_acceptance.queries.host.machine import SERVER_DB_DIR
from rke2_acceptance.queries.requests import HostCommand

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Node

_OLD_DATABASE_PATH = re.compile(rf"{re.escape(SERVER_DB_DIR)}\.before-[A-Za-z0-9-]+")


def clean_up_after_restore(context: DrillContext) -> None:
    """Remove the peers' old databases, both markers and the reset's systemd unit.

    Raises:
        InconclusiveError: Something may not have been removed. The restore itself is already
            verified.
    """
    for peer in context.cluster.control_planes[1:]:
        context.change_all(list(_build_removal_steps(context, peer)))
    remove_markers(context)
    first = context.cluster.first_control_plane
    stop = f"sudo -n systemctl stop {get_reset_unit_name(context.run)}.service"
    context.client.send([HostCommand(first.name, stop, context.cluster.limits.command)])


def _build_removal_steps(context: DrillContext, peer: Node) -> Iterator[Step]:
    """Yield a step that deletes each old database directory that is found on the peer."""
    limit = context.cluster.limits.command
    directory, _, name = SERVER_DB_DIR.rpartition("/")
    request = HostCommand(
        peer.name, f"sudo -n find {directory} -maxdepth 1 -name '{name}.before-*'", limit
    )
    listing = context.read_stdout(request, placeholder=f"{SERVER_DB_DIR}.before-{context.run}")
    for path in filter(_OLD_DATABASE_PATH.fullmatch, listing.split("\n")):
        yield Step("remove the old database", peer, f"rm -rf {path}", limit, display_text="")
