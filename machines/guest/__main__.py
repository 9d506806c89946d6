"""The commands of the fake `rke2` and `crictl`, and those that its units and kubelet run."""

from __future__ import annotations

import dataclasses
import sys
from typing import TYPE_CHECKING, Final

from . import (
    agent,
    certificate_check,
    client,
    container,
    crictl,
    encryption,
    in_container,
    journal,
    reset,
    server,
    snapshots,
)
from .config import load_config
from .paths import CONFIG
from .real import overlay, registry, settings

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from .config import Config

_RESTORE_PATH_OPTION = "--cluster-reset-restore-path"


def main(arguments: list[str]) -> int:
    """Run one command and return its exit status."""
    name, rest = (arguments[0], arguments[1:]) if arguments else ("", [])
    if name in _COMMANDS:
        return _COMMANDS[name](rest)
    journal.fatal(f"the stand-in for rke2 has no command {name!r}")
    return 1


def _run_agent(_: Sequence[str]) -> int:
    """Run the fake `rke2 agent`, and return its exit status."""
    config = _load_config_or_log()
    return 1 if config is None else agent.run_agent(config)


def _prepare_machine(_: Sequence[str]) -> int:
    """Prepare the machine for the kubelet of a real RKE2, and return 0."""
    settings.prepare_machine()
    return 0


def _load_config_or_log() -> Config | None:
    """Return the node's configuration, or log a fatal error and return None."""
    try:
        return load_config(CONFIG)
    except (OSError, ValueError) as error:
        journal.fatal(f"Failed to load the configuration: {error}")
        return None


def _run_server(flags: Sequence[str]) -> int:
    """Run the fake `rke2 server` or its `--cluster-reset`, and return the exit status."""
    try:
        options = _parse_server_flags(flags)
    except client.FatalError as error:
        return client.report_fatal_error(error)
    config = _load_config_or_log()
    if config is None:
        return 1
    if token := options.get("--token"):
        config = dataclasses.replace(config, token=token)
    if "--cluster-reset" in options:
        return reset.run_cluster_reset(config, options.get(_RESTORE_PATH_OPTION, ""))
    return server.run_server(config)


def _parse_server_flags(arguments: Sequence[str]) -> dict[str, str]:
    """Return the flags of `rke2 server` by name, or raise `FatalError` if one is invalid."""
    options = {}
    remaining = list(arguments)
    while remaining:
        name, equals, value = remaining.pop(0).partition("=")
        if name not in {"--cluster-reset", _RESTORE_PATH_OPTION, "--token", "--etcd-s3"}:
            raise client.FatalError(f"flag provided but not defined: {name}")
        if name != "--cluster-reset" and not equals:
            if not remaining:
                raise client.FatalError(f"flag needs an argument: {name}")
            value = remaining.pop(0)
        options[name] = value
    if _RESTORE_PATH_OPTION in options and "--cluster-reset" not in options:
        raise client.FatalError(
            f"invalid flag use; --cluster-reset required with {_RESTORE_PATH_OPTION}"
        )
    return options


_COMMANDS: Final[dict[str, Callable[[Sequence[str]], int]]] = {
    "server": _run_server,
    "agent": _run_agent,
    "etcd-snapshot": snapshots.run_etcd_snapshot,
    "secrets-encrypt": encryption.run_secrets_encrypt,
    "certificate": certificate_check.run_certificate_check,
    "crictl": crictl.run_crictl,
    "run-container": container.exec_container,
    "in-container": in_container.exec_in_container,
    "overlay": overlay.run_overlay,
    "registry": registry.run_registry,
    "prepare-machine": _prepare_machine,
}


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
