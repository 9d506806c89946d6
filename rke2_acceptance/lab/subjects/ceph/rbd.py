"""rbd ls and rbd trash ls, on a host with a keyring."""

from rke2_acceptance.lab.subjects.ceph.storage import POOL
from rke2_acceptance.lab.subjects.imitation import compact
from rke2_acceptance.lab.tools.call import Call, UsageError


async def rbd(call: Call) -> int:
    """`rbd [--id USER] ls POOL [--format json]`, and the same with `trash ls [--all]`."""
    refuse, storage = "rbd: unrecognised option '{flag}'", call.world.storage
    options = call.options("--all|-a", "--format --id -p|--pool", refuse)
    match options.rest + options.every("-p"):
        case ["ls", pool]:
            lines, document = storage.images, compact(storage.images)
        case ["trash", "ls", pool]:
            names = storage.trash + (storage.removing if "--all" in options else [])
            rows = [{"id": f"1e7a{name[-8:]}", "name": name} for name in names]
            lines, document = [" ".join(row.values()) for row in rows], compact(rows)
        case _:
            raise UsageError(f"error: unknown option '{' '.join(options.rest)}'\n")
    if call.user != "root" or storage.rbd_fails:
        why = "listing images failed" if call.user == "root" else "error opening pool: (13)"
        return call.fail(f"rbd: couldn't connect to the cluster!\nrbd: {why}")
    if pool != POOL:
        call.complain(f"rbd: error opening pool '{pool}': (2) No such file or directory")
        return call.fail("rbd: listing images failed: (2) No such file or directory", 2)
    call.write(document if options.get("--format") == "json" else "\n".join([*lines, ""]))
    return 0
