"""A simulation of RKE2's releases and of its `install.sh`, which restarts nothing."""

import gzip
import hashlib
import io
import re
import tarfile
from urllib.parse import unquote

from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.model.filesystem import DELETED_SUFFIX
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation

VERSION_PATTERN = re.compile(r"v\d+\.\d+\.\d+(-rc\d+)?\+rke2r\d+")
RELEASES_URL = "https://github.com/rancher/rke2/releases/download/"


def build_release_files(version: str) -> dict[str, bytes]:
    """Return the tarball, some image archives and the checksums of a release, by name."""
    binary = layers.build_binary_content(version)
    member = tarfile.TarInfo("bin/rke2")
    member.size = len(binary)
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        archive.addfile(member, io.BytesIO(binary))
    files = {"rke2.linux-amd64.tar.gz": gzip.compress(buffer.getvalue(), mtime=0)}
    for name in ("core", "canal", "cilium", "calico"):
        files[f"rke2-images-{name}.linux-amd64.tar.zst"] = f"{name} of {version}".encode()
    lines = (f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in files.items())
    return files | {"sha256sum-amd64.txt": "".join(lines).encode()}


def download_release_file(call: Invocation, url: str, target: str) -> int:
    """Simulate `curl -f -o TARGET URL` for a file of a release."""
    version, _, name = unquote(url.removeprefix(RELEASES_URL)).partition("/")
    files = build_release_files(version) if VERSION_PATTERN.fullmatch(version) else {}
    if name not in files:
        return call.fail("curl: (22) The requested URL returned error: 404", 22)
    with call.report_file_errors(f"(23) Failed to open the file {target}", 23):
        call.files.write(call.make_absolute(target), files[name], call.user)
    return call.rc


def activate_moved_binary(call: Invocation, path: str) -> None:
    """Install a release if its binary has just been moved to the path of RKE2's binary."""
    if path == layers.get_binary_path(call.host):
        content = call.read_file(path).decode(errors="replace")
        if version := VERSION_PATTERN.search(content):
            install_rke2(call.world, call.host, version[0])


def install_rke2(world: World, host: Host, version: str) -> None:
    """Replace the binary on disk. The running process keeps the deleted one."""
    path, rke2 = layers.get_binary_path(host), host.rke2
    host.files.add_binary(path + DELETED_SUFFIX, "rke2", size=104_857_600)
    layers.add_binary(host)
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
