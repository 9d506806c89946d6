"""dpkg-query: of the packages that the runbook's machines have, whether one is installed."""

from __future__ import annotations

from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Call, UsageError

# A package is installed where its program is.
_PROGRAMS = {"coreutils": "cat", "iproute2": "ip", "nftables": "nft", "systemd": "systemctl"}


async def dpkg_query(call: Call) -> int:
    """`dpkg-query -f '${Status}' -W PACKAGE`."""
    if call.arguments[:-1] != ("-f", "${Status}", "-W"):
        raise UsageError("dpkg-query: the lab tells a package's status only", 2)
    name = call.arguments[-1]
    for folder in ("/usr/bin", "/usr/sbin"):
        try:
            call.files.resolve(f"{folder}/{_PROGRAMS.get(name, name)}", call.user)
        except FileError:
            continue
        call.write("install ok installed")
        return 0
    call.complain(f"dpkg-query: no packages found matching {name}")
    return 1
