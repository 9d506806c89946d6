"""The pytest plugin of `backup verify`, which turns the options into the check's request."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

import pytest

from rke2_acceptance.components.backup.saved_token import SERVER_TOKEN_PATH, read_saved_token
from rke2_acceptance.operations.backup.check import BackupRequest
from rke2_acceptance.procedures.model.run_kinds import RERUN_FACT
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from rke2_acceptance.session.run import Run


def pytest_collection(session: pytest.Session) -> None:
    """Refuse a run without a saved token. The servers' own token would prove nothing about it."""
    config = session.config
    cluster = config.stash.get(CLUSTER, None)
    if cluster is None or config.option.plan or config.option.collectonly:
        return
    if not (config.option.rke2_token_file or "node_token" in cluster.controller):
        raise pytest.UsageError(
            f"name your saved copy of {SERVER_TOKEN_PATH} with --token-file=PATH, "
            "or as `controller.node_token` in the inventory"
        )


@pytest.fixture
def backup_request(pytestconfig: pytest.Config, run: Run) -> Iterator[BackupRequest]:
    """Provide the snapshot and the token that the command line or the inventory names."""
    file = pytestconfig.option.rke2_backup_file
    token_file = pytestconfig.option.rke2_token_file
    options = {"--backup-file": file, "--token-file": token_file}
    run.record_fact(RERUN_FACT, [f"{name}={value}" for name, value in options.items() if value])
    token_path = Path(token_file) if token_file else run.cluster.controller["node_token"]
    source: Path | BinaryIO | None = Path(file) if file else None
    with ExitStack() as stack:
        stack.callback(run.live.clear)
        with _restore_standard_input(pytestconfig):
            token = read_saved_token(token_path)
            if file in {"-", "/dev/stdin"}:
                source = stack.enter_context(os.fdopen(os.dup(0), "rb"))
        yield BackupRequest(source, token, run.live.show_share)


@contextmanager
def _restore_standard_input(config: pytest.Config) -> Iterator[None]:
    """Give the block the real standard input, which pytest replaces while it captures output."""
    with ExitStack() as stack:
        if capture := config.pluginmanager.getplugin("capturemanager"):
            capture.suspend_global_capture(in_=True)
            stack.callback(capture.resume_global_capture)
        yield
