"""A simulation of `rbd ls` and `rbd trash ls` on a host with a keyring."""

from rke2_acceptance.lab.components.ceph.storage import CEPH_POOL
from rke2_acceptance.lab.components.program_helpers import format_compact_json
from rke2_acceptance.lab.tools.call import Invocation, UsageError


async def rbd(call: Invocation) -> int:
    """Simulate `rbd [--id USER] ls POOL [--format json]` and `rbd trash ls [--all]`."""
    error_template, storage = "rbd: unrecognised option '{flag}'", call.world.storage
    options = call.parse_options("--all|-a", "--format --id -p|--pool", error_template)
    match options.positional + options.get_all("-p"):
        case ["ls", pool]:
            lines, document = storage.images, format_compact_json(storage.images)
        case ["trash", "ls", pool]:
            names = storage.trash + (storage.images_being_removed if "--all" in options else [])
            rows = [{"id": f"1e7a{name[-8:]}", "name": name} for name in names]
            lines, document = [" ".join(row.values()) for row in rows], format_compact_json(rows)
        case _:
            raise UsageError(f"error: unknown option '{' '.join(options.positional)}'\n")
    if call.user != "root" or storage.rbd_fails:
        reason = "listing images failed" if call.user == "root" else "error opening pool: (13)"
        return call.fail(f"rbd: couldn't connect to the cluster!\nrbd: {reason}")
    if pool != CEPH_POOL:
        call.print_error(f"rbd: error opening pool '{pool}': (2) No such file or directory")
        return call.fail("rbd: listing images failed: (2) No such file or directory", 2)
    call.write(document if options.get("--format") == "json" else "\n".join([*lines, ""]))
    return 0
