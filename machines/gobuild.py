"""Builds the real programs into the cache from the Go modules pinned in `machines/go/`.

etcd and CoreDNS are compiled because Debian 12 and conda-forge have no recent packages of them.
"""

import hashlib
import os
import shutil
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import dirs, topology
from machines.commands import run_command
from machines.console import progress_step
from machines.errors import LabError

PROXMOX_PROVIDER: Final = "terraform-provider-proxmox"
STATIC_POD_PROGRAMS: Final = (
    "kube-apiserver",
    "kube-controller-manager",
    "kube-proxy",
    "kube-scheduler",
)
"""The programs that RKE2 ships in its Kubernetes image, and that an upgrade therefore replaces."""

# Inlining and debug information are off because the programs take longer to build than they run.
_FAST_BUILD_FLAGS: Final = "-gcflags=all=-l -dwarf=false"
_BUILD_TIMEOUT_SECONDS: Final = 45 * 60.0
_VERSION_PACKAGE: Final = "k8s.io/component-base/version"


@dataclass(frozen=True, slots=True)
class Edit:
    """A patch to an upstream source file that replaces a text which occurs exactly once."""

    module: str
    file: str
    old: str
    new: str

    def apply_to(self, text: str) -> str:
        """Return the text with this edit applied.

        Raises:
            LabError: The old text does not occur exactly once.
        """
        if text.count(self.old) != 1:
            raise LabError(
                f"{self.module} {self.file}: expected exactly one occurrence of {self.old!r}"
            )
        return text.replace(self.old, self.new)


@dataclass(frozen=True, slots=True)
class GoModule:
    """A pinned Go module with the main package of each program, linker flags and edits.

    Besides go.mod and go.sum, its directory may hold a program that belongs to this repository.
    """

    name: str
    programs: dict[str, str]
    ldflags: str = "-s -w"
    edits: tuple[Edit, ...] = ()

    @property
    def folder(self) -> Path:
        """Return the directory with go.mod, go.sum and the module's own source, if any."""
        return dirs.PROJECT_ROOT / "machines" / "go" / self.name

    def compute_cache_key(self) -> str:
        """Return a key that changes whenever the sources, flags or program names change."""
        digest = hashlib.sha256(repr((self.programs, self.ldflags, self.edits)).encode())
        for path in sorted(self.folder.glob("*.go")):
            digest.update(path.read_bytes())
        for name in ("go.mod", "go.sum"):
            digest.update((self.folder / name).read_bytes())
        return digest.hexdigest()[:16]

    def get_output_dir(self) -> Path:
        """Return the cache directory for the module's programs, which may not exist yet."""
        return dirs.get_cache_dir() / "go" / f"{self.name}-{self.compute_cache_key()}"


def define_kubernetes_module(version: str) -> GoModule:
    """Return the module whose Kubernetes programs report this version of RKE2.

    The version is only a linker flag, so Go compiles nothing again for a second one.
    """
    major, minor, _ = version.removeprefix("v").split(".", 2)
    values = {
        "gitVersion": version,
        "gitMajor": major,
        "gitMinor": minor,
        "gitTreeState": "clean",
    }
    return GoModule(
        "kubernetes",
        {name: f"k8s.io/kubernetes/cmd/{name}" for name in (*STATIC_POD_PROGRAMS, "kubectl")},
        "-s -w " + " ".join(f"-X {_VERSION_PACKAGE}.{key}={values[key]}" for key in values),
    )


def define_rke2_module(version: str) -> GoModule:
    """Return the module of the stand-in `rke2` binary that reports this version."""
    programs = {"rke2": "rke2-acceptance.invalid/rke2"}
    return GoModule("rke2", programs, f"-s -w -X main.version={version}")


def _build_kwok_edit(file: str, old: str, new: str) -> Edit:
    """Return an edit that replaces `old` with `new` in one of kwok's source files."""
    return Edit("sigs.k8s.io/kwok", file, old, new)


_KWOK_EXEC_SOURCE: Final = "pkg/kwok/server/debugging_exec.go"
# These edits fix four problems of upstream kwok:
# - It runs an exec in its own environment and does not pass on which pod was meant.
# - It turns a command's exit status into "Internal error occurred", whereas a kubelet returns it.
# - Its identity changes at each start, so it waits for its own Lease to expire.
# - A pod stays Pending forever if kwok sees it after creating that Lease but before observing it.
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

COREDNS_MODULE: Final = GoModule("coredns", {"coredns": "rke2-acceptance.invalid/coredns"})
ETCD_MODULE: Final = GoModule(
    "etcd",
    {
        "etcd": "go.etcd.io/etcd/server/v3",
        "etcdctl": "go.etcd.io/etcd/etcdctl/v3",
        "etcdutl": "go.etcd.io/etcd/etcdutl/v3",
    },
)
CONTROLLERS_MODULE: Final = GoModule(
    "controllers",
    {
        "crictl": "sigs.k8s.io/cri-tools/cmd/crictl",
        "helm-controller": "github.com/k3s-io/helm-controller",
        "system-upgrade-controller": "github.com/rancher/system-upgrade-controller",
    },
)
"""The programs that only the lab with real pods needs."""

MODULES: Final = (
    COREDNS_MODULE,
    ETCD_MODULE,
    GoModule(
        "kwok",
        {"kwok": "sigs.k8s.io/kwok/cmd/kwok"},
        "-s -w -X sigs.k8s.io/kwok/pkg/consts.Version=0.7.0",
        _KWOK_EDITS,
    ),
    GoModule(PROXMOX_PROVIDER, {PROXMOX_PROVIDER: f"rke2-acceptance.invalid/{PROXMOX_PROVIDER}"}),
)
"""The programs of the runbook's lab that are the same in every version of RKE2."""


def build_programs(modules: Iterable[GoModule]) -> dict[str, Path]:
    """Build the modules unless they are cached, and return the path of each program.

    Raises:
        LabError: `go` is missing, or a build failed.
    """
    paths: dict[str, Path] = {}
    for module in modules:
        directory = build_go_module(module)
        paths |= {name: directory / name for name in module.programs}
    return paths


def build_go_module(module: GoModule) -> Path:
    """Build the module's programs unless they are cached, and return their directory.

    Raises:
        LabError: `go` is missing, or the build failed. The message includes the end of the
            compiler's output.
    """
    target = module.get_output_dir()
    if target.is_dir():
        return target
    if shutil.which("go") is None:
        raise LabError(
            "the Go compiler is missing: install Go 1.27 or newer (go.dev/dl) and put it on PATH"
        )
    with dirs.build_atomically(target) as partial:
        partial.mkdir(parents=True)
        with progress_step(f"fetching the Go modules of {module.name}"):
            _run_go(module, "mod", "download")
        edited = _prepare_edited_sources(module, partial)
        # With -trimpath, Go would cache a replaced module under the version that it replaces, and
        # compile the packages that our modules share once for each of them.
        for program, package in module.programs.items():
            with progress_step(f"building {program}"):
                _run_go(
                    module,
                    *("build", _FAST_BUILD_FLAGS, "-ldflags", module.ldflags, *edited),
                    *("-o", str(partial / program), package),
                )
    return target


def _run_go(module: GoModule, *arguments: str) -> str:
    """Run `go` with the arguments in the module's directory, and return its output."""
    env: Mapping[str, str] = {
        **os.environ,
        "CGO_ENABLED": "0",
        "GOFLAGS": "-mod=readonly -buildvcs=false",
        # Otherwise the compiler spends much of its time collecting garbage.
        "GOGC": "400",
        "GOWORK": "off",
    }
    argv = ["go", *arguments]
    return run_command(
        argv, cwd=module.folder, env=env, timeout=_BUILD_TIMEOUT_SECONDS, isolated=True
    ).stdout


def _prepare_edited_sources(module: GoModule, folder: Path) -> list[str]:
    """Write patched copies of the sources and return the `go build` flag that uses them.

    Go's own module cache is never changed.
    """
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
