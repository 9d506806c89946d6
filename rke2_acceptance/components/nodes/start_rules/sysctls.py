"""Checks the kernel parameters that RKE2 requires when its settings protect them."""

from collections.abc import Container, Generator, Iterable
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.query import Observer
from rke2_acceptance.cluster.queries.results import (
    excerpt,
    require_success,
)
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.nodes.private_files import (
    PrivateFile,
    PrivateFiles,
    sort_drop_ins,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context

_CODE: Final = "kernel-parameters"
_KERNEL_PARAMETERS: Final = {
    "vm.overcommit_memory": "1",
    "vm.panic_on_oom": "0",
    "kernel.panic": "10",
    "kernel.panic_on_oops": "1",
}
_DIRECTORIES: Final = ("/lib", "/usr/lib", "/usr/local/lib", "/run", "/etc")
"""The parents of `sysctl.d`. A file in a later one replaces that of the same name."""
_MAIN_FILE: Final = "/etc/sysctl.conf"
SYSCTL_FILES: Final = (_MAIN_FILE, *(f"{parent}/sysctl.d/*.conf" for parent in _DIRECTORIES))
_MAIN_FILE_LINK: Final = "/etc/sysctl.d/99-sysctl.conf"
_ADVISED_FILE: Final = "/etc/sysctl.d/60-rke2-cis.conf"


def check_kernel_parameters(ctx: Context, node: Node, *, will_reboot: bool) -> Generator[Any, Any]:
    """Yield a finding for each protected kernel parameter that is wrong now or after a boot."""
    paths = {name: f"/proc/sys/{name.replace('.', '/')}" for name in _KERNEL_PARAMETERS}
    values, files = yield (
        {
            name: ctx.query(Observer).command_on(node.name, f"cat {path}")
            for name, path in paths.items()
        },
        ctx.query(PrivateFiles).read.subquery(node, SYSCTL_FILES),
    )
    lines = ", ".join(f"`{name}={value}`" for name, value in _KERNEL_PARAMETERS.items())
    # `sysctl --system` would also load a hardening file that turns forwarding off under the pods.
    advice = f"put {lines} into {_ADVISED_FILE}, and run `sudo sysctl -p {_ADVISED_FILE}`"
    hint = Fix(advice, Effect.HARMLESS)
    actual = {name: require_success(result).text.strip() for name, result in values.items()}
    if wrong := [name for name, value in _KERNEL_PARAMETERS.items() if actual[name] != value]:
        observed = "RKE2 would refuse its kernel parameters, which its settings protect"
        details = [f"{name} is {excerpt(actual[name])}" for name in wrong]
        yield Finding(observed, details=details, hint=hint, code=_CODE)
    level = Level.FAIL if will_reboot else Level.WARN
    consequence = "so RKE2 would not start after a reboot"
    stored = parse_stored_parameters(files.values(), _KERNEL_PARAMETERS)
    for name, (value, path) in stored.items():
        if value != _KERNEL_PARAMETERS[name]:
            observed = f"{path} sets {name} to {excerpt(value)}, {consequence}"
            correction = Fix(f"set {name} to {_KERNEL_PARAMETERS[name]} in {path}", Effect.HARMLESS)
            yield Finding(observed, hint=correction, level=level, code=_CODE)
    # The kernel's default is 0. The kubelet has set them itself until they were protected.
    needed = [name for name, value in _KERNEL_PARAMETERS.items() if value != "0"]
    if not wrong and (unset := [name for name in needed if name not in stored]):
        observed = f"no sysctl file sets {', '.join(unset)}, {consequence}"
        yield Finding(observed, hint=hint, level=level, code=_CODE)


def parse_stored_parameters(
    files: Iterable[PrivateFile], names: Container[str]
) -> dict[str, tuple[str, str]]:
    """Return each parameter's value at boot and the file that gives it, in the order of loading."""
    # systemd reads the main file through a link, whose name decides its place in the order.
    by_path = {_MAIN_FILE_LINK if file.path == _MAIN_FILE else file.path: file for file in files}
    stored: dict[str, tuple[str, str]] = {}
    for entry in sort_drop_ins(map(PrivateFile, by_path)):
        file = by_path[entry.path]
        for line in file.read_text().splitlines():
            key, _, value = line.partition("=")
            name = key.strip().removeprefix("-").replace("/", ".")
            # The kernel reads the first number, and ignores a comment after it.
            if name in names and value.split():
                stored.pop(name, None)
                stored[name] = value.split()[0], file.name
    return stored
