"""The gates find their tools in `operations.bin`, and `ping` names what they would not find."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.requests import WORKSTATION, CommandResult, NoResponse
from rke2_acceptance.components.argocd.cli import ArgoCdCli
from rke2_acceptance.components.ceph.tofu_plan import TofuPlans
from rke2_acceptance.operations.requirements import Requirements
from rke2_acceptance.procedures.runbook.phases import Phase
from selftests.components.captured import ReplayClient
from selftests.components.world import wetopi
from selftests.lab.world import ask, world_at
from selftests.records.applylog.log_builder import AT

CLUSTER = wetopi()


def list_warnings(cluster, client, phases=tuple(Phase)):
    return Requirements(cluster, client).warnings(phases)


def connect(world, unreachable="", failing=None):
    """Return a client for the lab's model, in which commands with the text `failing` fail."""

    def answer(request):
        if request.host == unreachable:
            return NoResponse(request, "timed out", AT, 1)
        if failing and failing in request.command:
            return CommandResult(request, 1, b"", b"denied", AT, 1)
        if request.host == WORKSTATION:
            return CommandResult(request, 0, b"", b"", AT, 1)
        result = ask(world, request.host, request.command, limit=60)
        return CommandResult(request, result.rc, result.out.encode(), result.err.encode(), AT, 1)

    return ReplayClient(answer)


def test_tools_that_only_a_login_shell_finds_are_found():
    world = world_at("g", "tools-in-home")
    assert ask(world, CLUSTER.admin_host, "command -v tofu || command -v argocd").rc == 1
    client = connect(world)
    assert TofuPlans(CLUSTER, client).saved_plan().changes
    assert ArgoCdCli(CLUSTER, client).version().client.startswith(CLUSTER.versions["argocd"])
    assert list_warnings(CLUSTER, client) == []


def test_missing_tools_are_named_with_their_host():
    warnings = list_warnings(CLUSTER, connect(world_at("b")))
    assert "login" not in " ".join(warnings)
    assert "the gates for Ceph need tofu; install it on wetopi-ops01" in warnings
    assert "the gates for Cilium need ~/bin/helm; install it on wetopi-ops01" in warnings


def test_the_tools_of_an_unreachable_host_are_reported_as_not_checked():
    client = connect(world_at("g"), unreachable="wetopi-natgw01")
    *_, last = list_warnings(CLUSTER, client)
    assert last.startswith("the tools on wetopi-natgw01 were not checked")


def test_nothing_is_required_for_a_missing_part():
    client = connect(world_at("b"))
    without_ceph = replace(CLUSTER, parts=CLUSTER.parts - {Part.CEPH})
    assert "Ceph" not in " ".join(list_warnings(without_ceph, client))
    other_site = replace(CLUSTER, parts=CLUSTER.parts - {Part.RUNBOOK_SITE})
    assert list_warnings(other_site, client) == [
        "the gates for Cilium need cilium; install it on wetopi-ops01",
        "the gates for Hubble need hubble; install it on wetopi-ops01",
    ]
    without_cli = replace(other_site, parts=other_site.parts - {Part.CILIUM_CLI})
    assert list_warnings(without_cli, client) == []


@pytest.fixture(scope="module")
def complete_world():
    return world_at("g", "tools-in-home")


@pytest.mark.parametrize(
    ("phase", "failing", "expected"),
    [
        (Phase.ZERO, "node-token", "correct `controller.node_token`"),
        (Phase.C, "curl", "need curl; install it on rke-cp01"),
        (Phase.E, "~/wetopi-infrastructure/ansible", "hosts.json; provide it on wetopi-ops01"),
        (Phase.D2, "get namespace", "need a working kubeconfig on wetopi-ops01"),
        (Phase.F, "nft", "need sudo and nft on wetopi-natgw01"),
        (Phase.F, "rbd ls", "need a login to Ceph's pool on wetopi-ops01"),
        (Phase.F, ".tfplan", "save the plan"),
        (Phase.G, "install.yaml", "update the checkout"),
    ],
)
def test_a_requirement_is_reported_only_for_its_phases(complete_world, phase, failing, expected):
    cluster = replace(CLUSTER, names={**CLUSTER.names, "rbd_host": "wetopi-ops01"})
    client = connect(complete_world, failing=failing)
    assert expected in list_warnings(cluster, client, [phase])[0]
    other_phase = Phase.B if phase is Phase.ZERO else Phase.ZERO
    assert list_warnings(cluster, client, [other_phase]) == []


def test_a_missing_setting_is_named(complete_world):
    cluster = replace(CLUSTER, names={**CLUSTER.names, "argocd_manifest_sha256": ""})
    assert list_warnings(cluster, connect(complete_world), [Phase.G]) == [
        "the gates for Argo CD need `names.argocd_manifest_sha256`; set it in wetopi.yaml"
    ]


def test_the_printed_command_renews_an_expired_login():
    world = world_at("g", "gitops-logged-out")
    headline, *_, fix = list_warnings(CLUSTER, connect(world), [Phase.G])
    assert "argocd login" in headline
    assert ask(world, "wetopi-ops01", fix.removeprefix("fix: on wetopi-ops01: ")).rc == 0
    assert list_warnings(CLUSTER, connect(world), [Phase.G]) == []
