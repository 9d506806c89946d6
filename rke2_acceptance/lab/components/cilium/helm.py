"""A simulation of Helm v3 on ops01, which reports its version and lists releases."""

from rke2_acceptance.lab.kubectl.kubeconfig import connect_to_object_store
from rke2_acceptance.lab.tools.call import (
    Invocation,
    UsageError,
    format_compact_json,
    parse_go_flags,
)

_LIST_COLUMNS = ("name", "namespace", "revision", "updated", "status", "chart", "app_version")
_VALUE_OPTIONS = "-n|--namespace -o|--output"


async def helm(call: Invocation) -> int:
    """Simulate `helm version --short` and `helm list [-A] [-a] [-n NAMESPACE] [-o json]`."""
    if call.arguments == ("version", "--short"):
        call.print_lines(f"{call.world.operations.versions['helm']}+g3d8990f")
        return 0
    options = parse_go_flags("helm", call.arguments, "-A|--all-namespaces -a|--all", _VALUE_OPTIONS)
    if options.positional != ["list"] or options.get("-o") not in (None, "json"):
        raise UsageError(f'Error: unknown command "{" ".join(options.positional)}" for "helm"')
    if isinstance(error := await connect_to_object_store(call, "/version"), str):
        return call.fail(f"Error: Kubernetes cluster unreachable: {error}")
    updated = f"{call.world.seed.created_at:%Y-%m-%d %H:%M:%S}.123456789 +0000 UTC"
    rows = sorted(
        (
            release.name,
            release.namespace,
            "1",
            updated,
            release.status,
            release.chart,
            release.app_version,
        )
        for release in call.world.operations.releases
        if "-A" in options or release.namespace == (options.get("-n") or "default")
        if "-a" in options or release.status in ("deployed", "failed")
    )
    if "-o" in options:
        call.print_lines(
            format_compact_json([dict(zip(_LIST_COLUMNS, row, strict=True)) for row in rows])
        )
    else:
        call.print_lines(
            "\n".join(["\t".join(_LIST_COLUMNS).upper().replace("_", " "), *map("\t".join, rows)])
        )
    return 0
