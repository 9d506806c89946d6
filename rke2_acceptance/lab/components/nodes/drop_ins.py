"""The drop-in files of systemd units, and the start preconditions that they define."""

import re

from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams


def list_drop_in_paths(host: Host, unit: str) -> list[str]:
    """Return the paths of the unit's drop-in files."""
    directory = f"/etc/systemd/system/{unit}.d"
    return [
        f"{directory}/{name}"
        for name in host.files.list_directory(directory)
        if name.endswith(".conf")
    ]


async def run_start_preconditions(world: World, host: Host, unit: str) -> bool:
    """Run the drop-ins' assertions and `ExecStartPre` commands; return whether all succeed."""
    text = "\n".join(host.files.read(path).decode() for path in list_drop_in_paths(host, unit))
    lines = [
        f"! ls -d {pattern}" for pattern in re.findall(r"(?m)^AssertPathExistsGlob=!(.+)", text)
    ]
    for line in [*lines, *re.findall(r"(?m)^ExecStartPre=(/.+)", text)]:
        if await Shell.login(world, host, "root").run_line(line, Streams()):
            return False
    return True
