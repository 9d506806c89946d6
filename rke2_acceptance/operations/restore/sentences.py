"""Says what the gates of a restore have observed, for their rows in the report."""

from rke2_acceptance.common.messages.text import count_and_name
lazy from rke2_acceptance.operations.restore.context import RestoreContext


def describe_nodes(ctx: RestoreContext) -> str:
    """Say which nodes have answered, and which are declared off."""
    answered = count_and_name(ctx.observation.nodes, "node")
    off = count_and_name(ctx.attempt.off, "node")
    return f"The state was read on {answered}. The operators have declared {off} off."


def describe_etcd(ctx: RestoreContext) -> str:
    """Say which voters the servers list, and which of their API servers are ready."""
    servers = ctx.observation.servers
    voters = count_and_name({name for state in servers for name in state.voters}, "voter")
    ready = count_and_name((state.name for state in servers if state.is_api_ready), "server")
    return f"etcd lists {voters}, and /readyz is ok on {ready}."


def describe_versions(ctx: RestoreContext) -> list[str]:
    """Say which versions of RKE2 the nodes have."""
    groups: dict[str, list[str]] = {}
    for name, state in ctx.observation.nodes.items():
        groups.setdefault(state.version, []).append(name)
    return [
        f"RKE2 {version} is installed on {count_and_name(names, 'node')}."
        for version, names in groups.items()
    ]


def describe_started(ctx: RestoreContext) -> str:
    """Say which nodes the restore has started, and which still have a guard."""
    started = ctx.observation.list_marked(ctx.attempt.id, "started")
    guarded = (name for name, state in ctx.observation.nodes.items() if state.has_guard)
    return (
        f"The restore has started {count_and_name((state.name for state in started), 'node')}, "
        f"and a guard is left on {count_and_name(guarded, 'node')}."
    )
