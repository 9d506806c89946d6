"""helm v3 on ops01: its version, and the releases it knows."""

from rke2_acceptance.lab.subjects.cilium.cli.command import objects
from rke2_acceptance.lab.subjects.imitation import compact, go_flags
from rke2_acceptance.lab.tools.call import Call, UsageError

_KEYS = ("name", "namespace", "revision", "updated", "status", "chart", "app_version")
_VALUED = "-n|--namespace -o|--output"


async def helm(call: Call) -> int:
    """`helm version --short` and `helm list [-A] [-a] [-n NAMESPACE] [-o json]`."""
    if call.arguments == ("version", "--short"):
        call.say(f"{call.world.operations.versions['helm']}+g3d8990f")
        return 0
    options = go_flags("helm", call.arguments, "-A|--all-namespaces -a|--all", _VALUED)
    if options.rest != ["list"] or options.get("-o") not in (None, "json"):
        raise UsageError(f'Error: unknown command "{" ".join(options.rest)}" for "helm"')
    if isinstance(why := await objects(call, "/version"), str):
        return call.fail(f"Error: Kubernetes cluster unreachable: {why}")
    updated = f"{call.world.seed.born:%Y-%m-%d %H:%M:%S}.123456789 +0000 UTC"
    rows = sorted(
        (each.name, each.namespace, "1", updated, each.status, each.chart, each.app_version)
        for each in call.world.operations.releases
        if "-A" in options or each.namespace == (options.get("-n") or "default")
        if "-a" in options or each.status in ("deployed", "failed")
    )
    if "-o" in options:
        call.say(compact([dict(zip(_KEYS, row, strict=True)) for row in rows]))
    else:
        call.say("\n".join(["\t".join(_KEYS).upper().replace("_", " "), *map("\t".join, rows)]))
    return 0
