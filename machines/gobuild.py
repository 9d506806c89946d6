"""The real programs, built from the Go modules pinned under `machines/go/` into the cache."""

from __future__ import annotations

import hashlib
import os
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from machines import dirs, topology
from machines.commands import run_command
from machines.console import progress_step
from machines.errors import LabError

if TYPE_CHECKING:
    from collections.abc import Mapping

PROXMOX_PROVIDER: Final = "terraform-provider-proxmox"

# No inlining and no debug information: the programs are built for longer than they ever work.
_FAST_BUILD_FLAGS: Final = "-gcflags=all=-l -dwarf=false"
_BUILD_TIMEOUT_SECONDS: Final = 45 * 60.0
_VERSION_PACKAGE: Final = "k8s.io/component-base/version"


@dataclass(frozen=True, slots=True)
class Edit:
    """One change of a published source: a text that is there once, and what is built instead."""

    module: str
    file: str
    old: str
    new: str

    def apply_to(self, text: str) -> str:
        """The text with the change.

        Raises:
            LabError: the old text is not there exactly once.
        """
        if text.count(self.old) != 1:
            raise LabError(f"{self.module} {self.file}: not once in it: {self.old!r}")
        return text.replace(self.old, self.new)


@dataclass(frozen=True, slots=True)
class GoModule:
    """One pinned module: where it is, program name → main package, linker flags, and edits.

    Beside go.mod and go.sum its folder may hold a program of this repository's own.
    """

    name: str
    programs: dict[str, str]
    ldflags: str = "-s -w"
    edits: tuple[Edit, ...] = ()

    @property
    def folder(self) -> Path:
        """The folder with go.mod, go.sum and the module's own source, if it has any."""
        return dirs.PROJECT_ROOT / "machines" / "go" / self.name

    def compute_cache_key(self) -> str:
        """Changes whenever the programs would: sources' versions, flags or names."""
        digest = hashlib.sha256(repr((self.programs, self.ldflags, self.edits)).encode())
        for path in sorted(self.folder.glob("*.go")):
            digest.update(path.read_bytes())
        for name in ("go.mod", "go.sum"):
            digest.update((self.folder / name).read_bytes())
        return digest.hexdigest()[:16]

    def get_output_dir(self) -> Path:
        """The folder in the cache that has, or will have, the programs."""
        return dirs.get_cache_dir() / "go" / f"{self.name}-{self.compute_cache_key()}"


def _build_kubernetes_ldflags() -> str:
    major, minor, _ = topology.RKE2_VERSION.removeprefix("v").split(".", 2)
    values = {
        "gitVersion": topology.RKE2_VERSION,
        "gitMajor": major,
        "gitMinor": minor,
        "gitTreeState": "clean",
    }
    return "-s -w " + " ".join(f"-X {_VERSION_PACKAGE}.{key}={values[key]}" for key in values)


def _build_kwok_edit(file: str, old: str, new: str) -> Edit:
    return Edit("sigs.k8s.io/kwok", file, old, new)


_KWOK_EXEC_SOURCE: Final = "pkg/kwok/server/debugging_exec.go"
# As published, kwok runs what is exec'd wherever it runs itself, without a word of the pod; a
# command's exit status becomes "Internal error occurred", where a kubelet carries it; its name is
# another after each start, so that it waits for its own Lease to run out; and a pod that it sees
# after it made that Lease and before it sees the Lease stays Pending for good.
_KWOK_EDITS: Final = (
    _build_kwok_edit(
        "pkg/kwok/controllers/controller.go",
        'return hostname + "_" + string(uuid.NewUUID()), nil',
        "_ = uuid.NewUUID\n\treturn hostname, nil",
    ),
    _build_kwok_edit(
        "pkg/kwok/controllers/node_lease_controller.go",
        "if !ok || lease == nil || lease.Spec.HolderIdentity == nil {\n",
        "if !ok || lease == nil {\n\t\t_, trying := c.holdLeaseSet.Load(name)\n"
        "\t\treturn trying\n\t}\n\tif lease.Spec.HolderIdentity == nil {\n",
    ),
    _build_kwok_edit(_KWOK_EXEC_SOURCE, '"fmt"\n', '"errors"\n\t"fmt"\n'),
    _build_kwok_edit(_KWOK_EXEC_SOURCE, '"net/http"\n', '"net/http"\n\tosexec "os/exec"\n'),
    _build_kwok_edit(
        _KWOK_EXEC_SOURCE,
        'streaming/remotecommand"\n',
        'streaming/remotecommand"\n\tutilexec "k8s.io/utils/exec"\n',
    ),
    _build_kwok_edit(
        _KWOK_EXEC_SOURCE,
        "\t// Set the environment variables.\n",
        f"\tcmd = "
        f'append([]string{{"{topology.IN_CONTAINER_SCRIPT}", podNamespace, podName, container}}, '
        "cmd...)\n\n\t// Set the environment variables.\n",
    ),
    _build_kwok_edit(
        _KWOK_EXEC_SOURCE,
        "cmd[1:]...)\n\tif err != nil {\n",
        "cmd[1:]...)\n\tif err != nil {\n\t\tvar exit *osexec.ExitError\n"
        "\t\tif errors.As(err, &exit) && exit.Exited() {\n"
        "\t\t\treturn utilexec.CodeExitError{Err: err, Code: exit.ExitCode()}\n\t\t}\n",
    ),
)

MODULES: Final = (
    GoModule("coredns", {"coredns": "github.com/coredns/coredns"}),
    GoModule(
        "etcd",
        {
            "etcd": "go.etcd.io/etcd/server/v3",
            "etcdctl": "go.etcd.io/etcd/etcdctl/v3",
            "etcdutl": "go.etcd.io/etcd/etcdutl/v3",
        },
    ),
    GoModule(
        "kwok",
        {"kwok": "sigs.k8s.io/kwok/cmd/kwok"},
        "-s -w -X sigs.k8s.io/kwok/pkg/consts.Version=0.7.0",
        _KWOK_EDITS,
    ),
    GoModule(
        "kubernetes",
        {
            name: f"k8s.io/kubernetes/cmd/{name}"
            for name in (
                "kube-apiserver",
                "kube-controller-manager",
                "kube-proxy",
                "kube-scheduler",
                "kubectl",
            )
        },
        _build_kubernetes_ldflags(),
    ),
    GoModule(PROXMOX_PROVIDER, {PROXMOX_PROVIDER: f"rke2-acceptance.invalid/{PROXMOX_PROVIDER}"}),
    # As in a release: otherwise it calls itself a development build.
    GoModule(
        "tofu",
        {"tofu": "github.com/opentofu/opentofu/cmd/tofu"},
        "-s -w -X github.com/opentofu/opentofu/version.dev=no",
    ),
)


def build_go_module(module: GoModule) -> Path:
    """The folder with the module's programs, built first if the cache has none.

    Raises:
        LabError: `go` is missing, or the build failed; the text has the compiler's last lines.
    """
    target = module.get_output_dir()
    if target.is_dir():
        return target
    with dirs.build_atomically(target) as partial:
        partial.mkdir(parents=True)
        with progress_step(f"fetching the Go modules of {module.name}"):
            _run_go(module, "mod", "download")
        edited = _prepare_edited_sources(module, partial)
        for program, package in module.programs.items():
            with progress_step(f"building {program}"):
                _run_go(
                    module,
                    *("build", "-trimpath", _FAST_BUILD_FLAGS, "-ldflags", module.ldflags, *edited),
                    *("-o", str(partial / program), package),
                )
    return target


def _run_go(module: GoModule, *arguments: str) -> str:
    env: Mapping[str, str] = {
        **os.environ,
        "CGO_ENABLED": "0",
        "GOFLAGS": "-mod=readonly -buildvcs=false",
        # The compiler spends much of its time collecting garbage otherwise.
        "GOGC": "400",
        "GOWORK": "off",
    }
    argv = ["go", *arguments]
    return run_command(
        argv, cwd=module.folder, env=env, timeout=_BUILD_TIMEOUT_SECONDS, isolated=True
    ).stdout


def _prepare_edited_sources(module: GoModule, folder: Path) -> list[str]:
    """The flag that builds with edited copies; Go's own cache of modules is never touched."""
    if not module.edits:
        return []
    replaced = {}
    for edit in module.edits:
        copy = folder / "edited" / edit.module
        if not copy.exists():
            published = Path(_run_go(module, "list", "-m", "-f", "{{.Dir}}", edit.module).strip())
            shutil.copytree(published, copy, copy_function=shutil.copyfile)
            replaced[edit.module] = copy
        path = copy / edit.file
        path.write_text(edit.apply_to(path.read_text()))
    go_mod = folder / "edited" / "go.mod"
    lines = [f"replace {name} => {copy}\n" for name, copy in replaced.items()]
    go_mod.write_text("".join([(module.folder / "go.mod").read_text(), *lines]))
    shutil.copyfile(module.folder / "go.sum", go_mod.with_name("go.sum"))
    return [f"-modfile={go_mod}"]
