"""A unit's drop-ins, and what they have to say before it starts."""

import re

from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams


def list_drop_in_paths(host: Host, unit: str) -> list[str]:
    """Their paths."""
    folder = f"/etc/systemd/system/{unit}.d"
    return [
        f"{folder}/{each}" for each in host.files.list_directory(folder) if each.endswith(".conf")
    ]


async def run_start_preconditions(world: World, host: Host, unit: str) -> bool:
    """Whether their asserts hold, and each `ExecStartPre` ends with 0."""
    text = "\n".join(host.files.read(path).decode() for path in list_drop_in_paths(host, unit))
    lines = [f"! ls -d {each}" for each in re.findall(r"(?m)^AssertPathExistsGlob=!(.+)", text)]
    for line in [*lines, *re.findall(r"(?m)^ExecStartPre=(/.+)", text)]:
        if await Shell.login(world, host, "root").run_line(line, Streams()):
            return False
    return True
