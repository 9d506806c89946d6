"""The gates find their tools in `operations.bin`, and `ping` names what they would not find."""

from dataclasses import replace

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.requests import CommandResult, NoResponse
from rke2_acceptance.components.argocd.cli import ArgoCdCli
from rke2_acceptance.components.ceph.tofu_plan import TofuPlans
from rke2_acceptance.session.commands.requirements import list_missing_requirements
from selftests.components.captured import ReplayClient
from selftests.components.world import wetopi
from selftests.lab.world import ask, world_at
from selftests.records.applylog.log_builder import AT

CLUSTER = wetopi()


def connect(world, unreachable=""):
    """Return a client that runs each command in the lab's model."""

    def answer(request):
        if request.host == unreachable:
            return NoResponse(request, "timed out", AT, 1)
        result = ask(world, request.host, request.command, limit=60)
        return CommandResult(request, result.rc, result.out.encode(), result.err.encode(), AT, 1)

    return ReplayClient(answer)


def test_tools_that_only_a_login_shell_finds_are_found():
    world = world_at("g", "tools-in-home")
    assert ask(world, CLUSTER.admin_host, "command -v tofu || command -v argocd").rc == 1
    client = connect(world)
    assert TofuPlans(CLUSTER, client).saved_plan().changes
    assert ArgoCdCli(CLUSTER, client).version().client.startswith(CLUSTER.versions["argocd"])
    assert list(list_missing_requirements(CLUSTER, client)) == [
        "the gates for Ceph need `names.rbd_host`; set it in wetopi.yaml"
    ]


def test_missing_tools_are_named_with_their_host():
    warnings = list(list_missing_requirements(CLUSTER, connect(world_at("b"))))
    assert "the gates for Ceph need tofu; install it on wetopi-ops01" in warnings
    assert "the gates for Cilium need ~/bin/helm; install it on wetopi-ops01" in warnings


def test_the_tools_of_an_unreachable_host_are_reported_as_not_checked():
    client = connect(world_at("g"), unreachable="wetopi-natgw01")
    *_, last = list_missing_requirements(CLUSTER, client)
    assert last.startswith("the tools on wetopi-natgw01 were not checked")


def test_nothing_is_required_for_a_missing_part():
    client = connect(world_at("b"))
    without_ceph = replace(CLUSTER, parts=CLUSTER.parts - {Part.CEPH})
    assert "Ceph" not in " ".join(list_missing_requirements(without_ceph, client))
    other_site = replace(CLUSTER, parts=CLUSTER.parts - {Part.RUNBOOK_SITE})
    assert list(list_missing_requirements(other_site, client)) == []
