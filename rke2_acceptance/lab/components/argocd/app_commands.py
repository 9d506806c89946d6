"""A simulation of `argocd app get` and `argocd app manifests`."""

import yaml

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.argocd import git, gitops
from rke2_acceptance.lab.components.argocd.state import get_argocd_namespace
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions

_HIDDEN_VALUE = "++++++++"


def run_app_command(call: Invocation, options: ParsedOptions) -> str:
    """Run `app get NAME` or `app manifests NAME`, and return its fatal error if it has one."""
    world = call.world
    _, subcommand, qualified_name = options.positional
    namespace, _, name = qualified_name.rpartition("/")
    key = ("Application", namespace or get_argocd_namespace(world.layout), name)
    application = world.objects.get(*key)
    if application is None:
        return "rpc error: code = PermissionDenied desc = permission denied"
    if subcommand == "manifests":
        positions = options.get_all("--source-positions")
        if positions and len(positions) != len(options.get_all("--revisions")):
            return "the number of --revisions and --source-positions should be the same"
        for item in _list_manifests(world, application, options):
            call.write(f"---\n{yaml.safe_dump(_hide_secret_data(item))}\n")
        return ""
    if "--refresh" in options:
        # The real command waits without end, until the suite's timeout stops it.
        if not gitops.is_controller_working(world):
            return "rpc error: code = Unknown desc = application refresh deadline exceeded"
        git.poll(world, application)
    _print_summary(call, world.objects.get(*key) or application)
    return ""


def _list_manifests(
    world: World, application: KubeObject, options: ParsedOptions
) -> list[KubeObject]:
    """Return the objects in Git that `app manifests` prints."""
    manifests = [git.get_manifest(world, row) for row in git.list_desired_rows(application)]
    revisions = options.get_all("--revisions") if "--source-positions" in options else []
    if not (revisions or options.get("--revision")):
        return manifests
    # Each option is ignored for the other form of source, and a branch is resolved from a cache.
    if not application["spec"].get("sources"):
        revisions = options.get_all("--revision")
    revision = next(iter(revisions), "main")
    if revision == "main":
        revision = git.get_compared_revision(application)
    return [*manifests, *git.list_hooks(world, application, revision)]


def _hide_secret_data(item: KubeObject) -> KubeObject:
    """Return the object as Argo CD shows it, which hides only the data of a Secret."""
    if item["kind"] != "Secret":
        return item
    return item | {"data": dict.fromkeys(item.get("data", ()), _HIDDEN_VALUE)}


def _print_summary(call: Invocation, application: KubeObject) -> None:
    """Print the main lines of `app get`."""
    metadata = application["metadata"]
    status = application.get("status", {})
    call.print_lines(
        f"Name:               {metadata['namespace']}/{metadata['name']}",
        f"Sync Status:        {status.get('sync', {}).get('status', 'Unknown')}",
        f"Health Status:      {status.get('health', {}).get('status', 'Unknown')}",
        "",
        "KIND  NAMESPACE  NAME  STATUS",
    )
    for row in git.list_rows(application):
        call.print_lines("  ".join((*git.get_row_key(row), row.get("status", ""))))
