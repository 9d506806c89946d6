"""A simulation of RKE2's `install.sh`, which replaces the binary and restarts nothing."""

import re

from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.model.filesystem import DELETED_SUFFIX
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation

VERSION_PATTERN = re.compile(r"v\d+\.\d+\.\d+(-rc\d+)?\+rke2r\d+")


def install_rke2(world: World, host: Host, version: str) -> None:
    """Replace the binary on disk. The running process keeps the deleted one."""
    path, rke2 = layers.get_binary_path(host), host.rke2
    host.files.add_binary(path + DELETED_SUFFIX, "rke2", size=104_857_600)
    host.files.add_binary(path, "rke2", size=104_857_600)
    layers.link_process(host, path + DELETED_SUFFIX)
    if version != rke2.process:
        rke2.previous = rke2.process
    rke2.binary, rke2.has_new_binary = version, True
    world.rolls.history.record("installed", host.name, version=version, previous=rke2.previous)


async def install_rke2_release(call: Invocation) -> int:
    """Simulate `INSTALL_RKE2_VERSION=… sh install.sh`."""
    if call.user != "root":
        return call.fail("[ERROR]  You need to be root to perform this install")
    version = call.shell.variables.get("INSTALL_RKE2_VERSION") or call.world.layout.rke2_version
    call.print_lines(f"[INFO]  using {version} as release")
    if not VERSION_PATTERN.fullmatch(version):
        return call.fail("curl: (22) The requested URL returned error: 404", 22)
    call.print_lines("[INFO]  verifying tarball")
    call.print_lines(f"[INFO]  unpacking tarball file to {call.host.machine.paths.prefix}")
    install_rke2(call.world, call.host, version)
    return 0
