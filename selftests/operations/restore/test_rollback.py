"""Tests what `before` checks for a rollback, and which actions a rollback gets."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.lab.components.rolls.installer import build_release_files, install_rke2
from rke2_acceptance.operations.restore import rollback, rollback_checks
from rke2_acceptance.operations.restore.attempt import Attempt, Workspace
from rke2_acceptance.operations.restore.context import RestoreRequest
from rke2_acceptance.operations.restore.state import AttemptRecord, NodeState, Observation
from selftests.operations.health.harness import load_example
from selftests.operations.restore.harness import AGENT, FIRST, SECOND

OLD = "v1.35.8+rke2r1"
NEW = "v1.37.1+rke2r1"
NOW = datetime(2026, 1, 1, tzinfo=UTC)
TARBALL = "rke2.linux-amd64.tar.gz"
CORE = "rke2-images-core.linux-amd64.tar.zst"
CILIUM = "rke2-images-cilium.linux-amd64.tar.zst"
CHARTS = "/registry/helm.cattle.io/helmcharts/kube-system"
PACKAGES = """package rke2-selinux 0.21 1.el9.noarch
package rke2-common 1.35.8~rke2r1 0.el9.x86_64
package rke2-server 1.35.8~rke2r1 0.el9.x86_64"""
CLUSTER = load_example("single-server")
NODE = CLUSTER.first_control_plane
GUARDED = frozenset({"record", "blocked", "procedure"})


def build_state(*markers, **changes):
    state = NodeState(
        NODE,
        record=AttemptRecord("one", version=OLD),
        markers=GUARDED.union(markers),
        version=NEW,
        version_before=NEW,
    )
    return replace(state, **changes)


def build_old_state(**changes):
    """Return the state of a node that release 0.4.0 has guarded."""
    return replace(build_state(**changes), markers=frozenset({"record", "blocked"}))


def observe(*states):
    return Observation(NOW, {state.name: state for state in states})


def build_attempt(**fields):
    return Attempt(id="one", version=OLD, **fields)


def decide(rule, *arguments):
    return next(filter(None, rule(*arguments)), None)


def list_steps(action):
    return [command.step for command in action.commands] if action else []


def write_release(directory, version=OLD):
    for name, content in build_release_files(version).items():
        (directory / name).write_bytes(content)
    return directory


@pytest.fixture
def check(tmp_path):
    """Provide a function that runs the check for one node, whose output begins with some lines."""

    def run_check(lines="", state=None, snapshot_version=OLD, **options):
        output = f"{lines}\nmachine x86_64\nfree  99000000000\n".encode()
        notes = []

        def send(requests):
            return {request: CommandResult(request, 0, output, b"", NOW, 0) for request in requests}

        context = SimpleNamespace(
            attempt=Attempt(accepted=options.get("accepted", {})),
            request=RestoreRequest("before", **options),
            contents=SimpleNamespace(plans=(), keys=[f"{CHARTS}/rke2-cilium"]),
            limits=CLUSTER.limits,
            observation=observe(state or build_state()),
            client=SimpleNamespace(send=send),
            run=SimpleNamespace(workspace=Workspace(tmp_path)),
            show=lambda _label, shown: notes.extend(shown),
        )
        findings = "\n".join(rollback_checks.check_rollback_prepared(context, snapshot_version))
        files = context.attempt.artifact_files.get(NODE.name)
        return SimpleNamespace(findings=findings, notes="\n".join(notes), files=files)

    return run_check


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("read-only yes", "read-only or transactional"),
        ("missing gzip\nmissing curl", "lacks curl, gzip"),
        ("free 1000", "has 1,000 bytes free"),
    ],
)
def test_before_refuses_a_node_that_has_yet_to_stage_and_cannot(check, lines, expected):
    staged = build_state("staged-release", "staged-images")
    assert expected in check(lines).findings
    assert not check(lines, staged).findings
    assert expected in check(lines, staged, replaced={"one": "it failed"}).findings


def test_before_needs_a_version(check):
    assert "--to=VERSION" in check(snapshot_version="v1.35.8").findings


def test_before_says_that_an_installer_cannot_be_staged(check, tmp_path):
    installer = tmp_path / "mine.sh"
    assert "not a readable file" in check(installer=installer).findings
    installer.write_text("exit 1")
    result = check(f"{PACKAGES}\nread-only yes", installer=installer)
    assert not result.findings
    assert "cannot be staged" in result.notes
    assert "Your installer must replace the binary" in result.notes


def test_a_node_with_the_old_script_needs_an_installer_and_gets_no_new_step(check):
    state = build_old_state(readyz=SimpleNamespace(ready=True))
    assert "get.rke2.io" in check(state=build_old_state()).findings
    for rule in (rollback.list_staging, rollback.list_drains):
        assert decide(rule, build_attempt(), observe(state)) is None


@pytest.mark.parametrize("name", [TARBALL, CORE, CILIUM, "sha256sum-amd64.txt"])
def test_before_refuses_a_damaged_or_missing_artifact(check, tmp_path, name):
    assert not check(artifacts=write_release(tmp_path)).findings
    (tmp_path / name).write_bytes(b"\xffdamaged")
    assert "does not match" in check(artifacts=tmp_path).findings
    (tmp_path / name).unlink()
    assert f"{tmp_path} lacks" in check(artifacts=tmp_path).findings
    waived = check(artifacts=tmp_path, accepted={"unstaged": "the registry has them"})
    assert bool(waived.findings) != name.startswith("rke2-images")


def test_before_refuses_artifacts_of_another_release_or_architecture(check, tmp_path):
    write_release(tmp_path, NEW)
    assert f"no binary of RKE2 {OLD}" in check(artifacts=tmp_path).findings
    assert "rke2.linux-arm64.tar.gz" in check("machine aarch64", artifacts=tmp_path).findings
    assert "cannot be read" in check(PACKAGES, artifacts=tmp_path / TARBALL).findings


def test_a_node_gets_the_packages_of_its_distribution_and_the_images_of_its_charts(check, tmp_path):
    common = "rke2-common-1.35.8~rke2r1-0.el9.x86_64.rpm"
    server = "rke2-server-1.35.8.rke2r1-1.el9.x86_64.rpm"
    for name in (common.replace("el9", "el8"), server):
        (tmp_path / name).touch()
    assert f"lacks {common}" in check(PACKAGES, artifacts=write_release(tmp_path)).findings
    (tmp_path / common).touch()
    result = check(PACKAGES, artifacts=tmp_path)
    assert result.files == (common, server, "sha256sum-amd64.txt", CORE, CILIUM)
    assert "package database disagrees" in result.notes
    assert not result.findings


@given(st.text())
def test_incomplete_output_about_an_installation_is_a_parse_error(text):
    with pytest.raises(ParseError):
        rollback_checks.parse_installation(f"machine x86_64\npackage rke2-common {text}")


@pytest.mark.parametrize(
    ("fields", "markers", "expected"),
    [
        ({}, [], ["keep-present", "stage-release", "stage-images"]),
        ({}, ["kept-present", "staged-release", "tried-images"], ["stage-images"]),
        ({}, ["reset"], []),
        ({"accepted": {"unstaged": ""}}, [], ["keep-present", "stage-release"]),
        ({"installer_file": "mine.sh"}, [], ["keep-present", "try-images"]),
        ({"installer_file": "mine.sh"}, ["kept-present", "tried-images"], []),
    ],
)
def test_staging_has_the_steps_that_are_left(fields, markers, expected):
    action = decide(rollback.list_staging, build_attempt(**fields), observe(build_state(*markers)))
    assert list_steps(action) == expected


def test_a_node_that_is_back_needs_its_artifacts_chosen():
    attempt = build_attempt(artifact_directory="release")
    stop = decide(rollback.list_staging, attempt, observe(build_state()))
    assert "run `restore before` again" in stop.findings[0]


@pytest.mark.parametrize(
    "state", [build_state("needs-installer", version=OLD), build_old_state(version=OLD)]
)
def test_abandon_asks_for_an_installer_if_a_node_has_no_copy(state):
    stop = decide(rollback.list_reinstallations, build_attempt(), [state])
    assert "--installer=FILE" in stop.findings[0]
    action = decide(rollback.list_reinstallations, build_attempt(installer_file="mine"), [state])
    assert action.commands[0].input_file == "mine"


def test_the_drain_is_offered_once_while_the_api_works_and_shares_its_time_limit():
    ready = SimpleNamespace(ready=True)
    server = build_state(readyz=ready)
    others = [build_state(node=replace(NODE, name=f"node-{number}")) for number in range(60)]
    action = decide(rollback.list_drains, build_attempt(), observe(server, *others))
    assert action.commands[0].arguments[:3] == ("75", "16", NODE.name)
    assert not decide(rollback.list_drains, build_attempt(), observe(*others))
    for attempt in (build_attempt(accepted={"undrained": ""}), build_attempt(uid="another")):
        assert not decide(rollback.list_drains, attempt, observe(server))
    for marker in ("drained", "stopping", "stopped"):
        state = build_state(marker, readyz=ready)
        assert not decide(rollback.list_drains, build_attempt(), observe(state))


def test_abandon_does_not_end_while_the_nodes_are_cordoned():
    stop = decide(rollback.list_uncordons, build_attempt(), observe(build_state("draining")))
    assert "still cordoned" in stop.findings[0]


def test_abandon_uses_the_script_of_a_replaced_rollback():
    attempt = Attempt(id="two", version=OLD, replaces=("one",))
    state = build_state(version=OLD, readyz=SimpleNamespace(ready=True))
    assert decide(rollback.list_reinstallations, attempt, [state]).commands[0].attempt_id == "one"
    assert decide(rollback.list_uncordons, attempt, observe(state)).commands[0].attempt_id == "one"


@pytest.mark.thorough
def test_a_rollback_from_artifacts_is_abandoned_with_only_its_own_cordons_undone(lab, tmp_path):
    host = lab.world.hosts[SECOND]
    old_version = host.rke2.binary
    kubectl = f"{host.data_dir}/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml"
    install_rke2(lab.world, host, NEW)
    lab.on(FIRST, f"{kubectl} cordon {AGENT}")
    lab.begin(is_rollback=True, installer=None, artifacts=write_release(tmp_path, old_version))
    lab.obey(lab.advance(until="drain"))
    assert lab.on(FIRST, f"{kubectl} get nodes").count("SchedulingDisabled") == 4
    (tmp_path / TARBALL).unlink()
    lab.advance(until="reset")
    assert host.rke2.binary == old_version
    assert not lab.advance(step="abandon").failures
    assert host.rke2.process == NEW
    cordoned = lab.on(FIRST, f"{kubectl} get nodes | grep SchedulingDisabled | cut -d ' ' -f 1")
    assert cordoned.split() == [AGENT]
