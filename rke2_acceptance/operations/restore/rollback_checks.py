"""The checks of `restore before` that only a rollback needs."""

import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout, require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.etcd.snapshot_files import check_enough_space
from rke2_acceptance.operations.restore.commands import quote_local_path
from rke2_acceptance.operations.restore.observation import RestoreObserver, list_upgrading_plans
from rke2_acceptance.operations.restore.rollback import can_stage, needs_images, needs_release
from rke2_acceptance.operations.restore.rollback_artifacts import Artifacts
from rke2_acceptance.operations.restore.state import AttemptRecord
from rke2_acceptance.operations.roll_checks.plans import Plan, parse_plans
from rke2_acceptance.procedures.rolls.version import Rke2Version
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import NodeState

INSTALLER_FILE: Final = "install.sh"
"""The name under which release 0.4.0 expects RKE2's install script in the workspace."""
_MAX_NAMES: Final = 5
_DOWNLOAD_BYTES: Final = 1 << 30
"""An estimate for the archives of the core images and of a CNI."""
_IMPORT_FACTOR: Final = 4
"""An archive stays on the disk, and containerd unpacks it to about three times its size."""
_ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64"}
_CHART_WITH_IMAGES: Final = re.compile(
    "/registry/helm.cattle.io/helmcharts/kube-system/(?:rke2-|rancher-)?"
    "(canal|cilium|calico|flannel|multus|ingress-nginx|traefik|vsphere|harvester)"
)
_INSTALLATION_SCRIPT: Final = r"""
echo "machine $(uname -m)"
for NAME in curl tar gzip; do
    command -v "$NAME" >/dev/null || echo "missing $NAME"
done
[ -w "$PREFIX/bin" ] || echo "read-only yes"
if [ -x "$PREFIX/bin/rpm" ]; then
    rpm -qa --qf "package %{NAME} %{VERSION} %{RELEASE}.%{ARCH}\n" "rke2-*" || exit
    [ ! -x "$PREFIX/sbin/transactional-update" ] || echo "read-only yes"
fi
# On a node that was wiped, only a parent of the data directory exists.
while [ ! -d "$DATA_DIR/" ]; do DATA_DIR=$(echo "$DATA_DIR" | sed -E "s,/?[^/]*\$,,"); done
echo "free $(df -B1 --output=avail "$DATA_DIR/" | tail -n 1)"
"""


@dataclass(frozen=True, slots=True)
class Installation:
    """How RKE2 is installed on a node.

    Attributes:
        architecture: The architecture as a release's files name it, such as `amd64`.
        free_bytes: The free space in RKE2's data directory.
        packages: The suffix of each of RKE2's RPMs, such as `el9.x86_64`. A tarball has none.
        package_version: The version in the package database, written like that of the binary.
    """

    architecture: str
    free_bytes: int
    is_read_only: bool
    missing_programs: frozenset[str]
    packages: Mapping[str, str]
    package_version: str


def check_rollback_prepared(ctx: RestoreContext, snapshot_version: str) -> Iterator[Finding]:
    """Choose the version, its files and the Plans to hold, and yield what would prevent staging."""
    attempt = ctx.attempt
    try:
        attempt.version = str(Rke2Version.parse(ctx.request.version or snapshot_version))
    except ValueError:
        hint = Fix("name it with --to=VERSION")
        yield Finding("the snapshot does not show which release of RKE2 wrote it", hint=hint)
        return
    attempt.image_sets = list_image_sets(ctx.contents.keys)
    attempt.drain_seconds = round(ctx.limits.drain)
    _choose_plans(ctx)
    states = [_drop_other_attempt(ctx, state) for state in ctx.observation.nodes.values()]
    yield from _check_installer(ctx, states)
    yield from _check_staging(ctx, list(filter(can_stage, states)))
    advice = f"Set {attempt.version} in Git, playbooks and Rancher, or they will upgrade again."
    ctx.show("note", [advice])


def list_image_sets(keys: Iterable[str]) -> tuple[str, ...]:
    """Return the sets of images, besides the core, that the charts among etcd's keys need."""
    return tuple(sorted({match[1] for match in map(_CHART_WITH_IMAGES.match, keys) if match}))


def _choose_plans(ctx: RestoreContext) -> None:
    """Store the Plans of the snapshot and of the API that would upgrade the nodes again."""
    plans = [Plan(metadata=plan.metadata, spec=plan.spec) for plan in ctx.contents.plans]
    if server := ctx.observation.find_api_server(ctx.attempt.uid):
        with suppress(InconclusiveError):
            plans += ctx.query(RestoreObserver).read_api(server.node, Plan.path, parse_plans) or ()
    ctx.attempt.plans = tuple(sorted(set(list_upgrading_plans(plans, ctx.attempt.version))))


def _drop_other_attempt(ctx: RestoreContext, state: NodeState) -> NodeState:
    """Return the node's state without the markers of a restore that this one does not continue."""
    record = state.record
    is_same = (record.digest, record.version) == (ctx.attempt.digest, ctx.attempt.version)
    if is_same and "cancelled" not in state.markers and record.id not in ctx.request.replaced:
        return state
    return replace(state, markers=frozenset(), record=AttemptRecord())


def _check_installer(ctx: RestoreContext, states: Iterable[NodeState]) -> Iterator[Finding]:
    """Choose the script that installs RKE2, if one is needed, and yield a finding if it is gone."""
    installer = ctx.request.installer
    hint = Fix("correct --installer, or leave it out to let the suite stage the release")
    outdated = (state for state in states if state.version != ctx.attempt.version)
    if not installer and any(state.has_old_script for state in outdated):
        installer = ctx.run.workspace.path / INSTALLER_FILE
        download = f"curl -sfL --create-dirs https://get.rke2.io -o {quote_local_path(installer)}"
        hint = Fix(f"`{download}`\nor name your own script with --installer=FILE")
    if not installer:
        return
    ctx.attempt.installer_file = str(installer.absolute())
    if not (os.path.isfile(installer) and os.access(installer, os.R_OK)):  # noqa: PTH113
        yield Finding(f"the install script {installer} is not a readable file", hint=hint)
        return
    warning = (
        f"{installer} cannot be staged or tested: it first runs when all nodes are stopped. "
        "Without --installer, a new rollback verifies the release before anything stops."
    )
    if not ctx.request.artifacts:
        warning += " On nodes that cannot download the old images, the script must provide them."
    ctx.show("note", [warning])


def _check_staging(ctx: RestoreContext, states: Sequence[NodeState]) -> Iterator[Finding]:
    """Yield a finding for whatever would make the staging or the installation fail."""
    attempt = ctx.attempt
    requests = {state.name: _build_installation_request(ctx, state) for state in states}
    results = ctx.client.send(list(requests.values()))
    nodes = [
        (state, parse_stdout(require_success(results[requests[state.name]]), parse_installation))
        for state in states
    ]
    if ctx.request.artifacts:
        attempt.artifact_directory = str(ctx.request.artifacts.absolute())
        yield from _check_artifacts(attempt, nodes)
    for state, installation in nodes:
        yield from _check_node(attempt, state, installation)
    ctx.show("note", _describe_staging(attempt, nodes))


def _build_installation_request(ctx: RestoreContext, state: NodeState) -> HostCommand:
    """Return the request that shows how RKE2 is installed. Its argument only names it."""
    prefix = shlex.quote(state.paths.prefix)
    data_dir = shlex.quote(state.paths.data_dir)
    script = f"PREFIX={prefix}\nDATA_DIR={data_dir}{_INSTALLATION_SCRIPT}".encode()
    return HostCommand(state.name, "sudo -n sh -s installation", ctx.limits.command, stdin=script)


def parse_installation(text: str) -> Installation:
    """Parse the output of the script that shows how RKE2 is installed."""
    machine = re.search(r"(?am)^machine (\w{1,20})$", text)
    free = re.search(r"(?m)^free +([0-9]{1,20})$", text)
    if not (machine and free):
        raise ParseError("it lacks the architecture or the free disk space")
    pattern = r"(?am)^package (rke2-(?:common|server|agent)) ([\w.~]{1,40}) \w+\.([\w.]{1,40})$"
    packages = re.findall(pattern, text)
    return Installation(
        architecture=_ARCHITECTURES.get(machine[1], machine[1]),
        free_bytes=int(free[1]),
        is_read_only="read-only yes" in text,
        missing_programs=frozenset(re.findall(r"(?m)^missing (\w+)$", text)),
        packages={name: suffix for name, _, suffix in packages},
        package_version=f"v{packages[0][1]}".replace("~rke2r", "+rke2r") if packages else "",
    )


def _check_artifacts(
    attempt: Attempt, nodes: Iterable[tuple[NodeState, Installation]]
) -> Iterator[Finding]:
    """Choose the artifacts that each node gets, and yield a finding for those that are unfit."""
    artifacts = Artifacts(Path(attempt.artifact_directory), attempt.version)
    try:
        for state, installation in nodes:
            names = []
            if not attempt.installer_file:
                packages = installation.packages.items()
                names += [artifacts.choose_package(name, suffix) for name, suffix in packages]
                names = names or artifacts.choose_tarball(installation.architecture)
            if needs_images(attempt, state):
                names += artifacts.choose_images(installation.architecture, attempt.image_sets)
            attempt.artifact_files[state.name] = tuple(dict.fromkeys(names))
        yield from artifacts.check_chosen_files()
    except OSError as error:
        hint = Fix("name a directory with readable files as --artifacts=DIR")
        yield Finding(f"{artifacts.directory} cannot be read: {error}", hint=hint)


def _check_node(
    attempt: Attempt, state: NodeState, installation: Installation
) -> Iterator[Finding]:
    """Yield a finding for whatever keeps one node from staging or installing the old version."""
    if needs_release(attempt, state) and installation.is_read_only:
        yield Finding(
            f"{state.paths.prefix}/bin is read-only or transactional, so RKE2 cannot be staged",
            where=state.name,
            hint=Fix(
                "name a script that installs it with --installer=FILE\n"
                "if that script needs a reboot, reboot the node after it: the start guard holds"
            ),
        )
    needs_tarball = needs_release(attempt, state) and not installation.packages
    is_left_to_installer = attempt.installer_file and not attempt.artifact_directory
    needs_archives = needs_images(attempt, state) and not is_left_to_installer
    programs = {"tar", "gzip"} if needs_tarball else set()
    if (needs_tarball or needs_archives) and not attempt.artifact_directory:
        programs.add("curl")
    if missing := sorted(programs & installation.missing_programs):
        observed = f"lacks {', '.join(missing)}, which the staging needs"
        yield Finding(observed, where=state.name, hint=Fix("install that"))
    if needs_archives:
        needed = _IMPORT_FACTOR * _measure_files(attempt, state)
        hint = Fix('free some disk space, or stage no images: add `--accept="unstaged: REASON"`')
        directory = state.paths.data_dir
        for finding in check_enough_space(installation.free_bytes, needed, state.name, directory):
            yield Finding(finding).copy_with(hint=hint)


def _measure_files(attempt: Attempt, state: NodeState) -> int:
    """Return the bytes that the node will receive, or an estimate of those that it downloads."""
    if not attempt.artifact_directory:
        return _DOWNLOAD_BYTES
    total = 0
    for name in attempt.artifact_files.get(state.name, ()):
        # A missing file has its own finding.
        with suppress(OSError):
            total += Path(attempt.artifact_directory, name).stat().st_size
    return total


def _describe_staging(
    attempt: Attempt, nodes: Sequence[tuple[NodeState, Installation]]
) -> Iterator[str]:
    """Yield what the operator should know about the source of the files and about packages."""
    if "unstaged" in attempt.accepted:
        yield "The old images are not staged. The reset hangs unless the nodes can pull them."
    elif nodes and not (attempt.artifact_directory or attempt.installer_file):
        yield "The nodes download the release before they stop. In an air gap, add --artifacts=DIR."
    disagreeing = [
        state.name
        for state, installation in nodes
        if installation.packages
        and state.version not in {installation.package_version, attempt.version}
    ]
    if disagreeing:
        names = format_first_names(disagreeing, _MAX_NAMES)
        consequence = "The rollback replaces both."
        if attempt.installer_file:
            consequence = "Your installer must replace the binary, which `yum install` may not do."
        yield f"The package database disagrees with the binary on {names}. {consequence}"
    if any(installation.packages for _, installation in nodes):
        yield "Your repositories are kept, so exclude `rke2-*` from automatic updates."
