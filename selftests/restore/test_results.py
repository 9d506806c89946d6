"""What a restore prints, and what it does to the earlier verdicts."""

import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest

from rke2_acceptance import gates
from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.report.cards import Card, CardStatus
from rke2_acceptance.report.layout import format_cards
from rke2_acceptance.restore.actions import NodeCommand
from rke2_acceptance.restore.attempt import Attempt, Workspace
from rke2_acceptance.restore.commands import CommandFormatter
from rke2_acceptance.restore.scripts import read_script
from rke2_acceptance.restore.state import Observation
from selftests.health.harness import load_example


@pytest.mark.parametrize("has_password", [False, True])
def test_no_command_is_redacted_wrapped_or_left_out(tmp_path, has_password):
    cluster = load_example("load-balancer")
    server = cluster.first_control_plane.name
    attempt = Attempt(
        id="261228-f527",
        snapshot_file="/my backups/on-demand-a-1796044509.zip",
        is_archive=True,
        token_file="/home/operator/secrets/rke2-node-token",
        save_directory="/my backups",
    )
    steps = ("set-token", "upload", "save-database", "readmit rke-platform01")
    steps += ("set-aside-files cred/passwd tls/service.key tls/etcd/peer-ca.key",)
    commands = [NodeCommand(server, step, tuple(rest)) for step, *rest in map(str.split, steps)]
    formatter = CommandFormatter(cluster, Workspace(tmp_path / "a b"), str, has_password)
    lines = formatter.format_steps(commands * 5, attempt, Observation(datetime.now(UTC), {}))
    lines.append(formatter.format_download(server, "/snapshots/a-1796044509", Path("/copy")))
    assert all("ssh_config" in line for line in lines)
    lines.append(formatter.format_download(server, "/password=looks-secret", Path("/copy")))
    assert "looks-secret" in next(tmp_path.glob("*/command-*.sh")).read_text()
    card = Card(CardStatus.ALL_PASSED, "", "", {"": list(map(redact, lines))}, is_unabridged=True)
    assert [line.strip() for line in format_cards([card], max_lines=10)[1:]] == lines


@pytest.mark.parametrize(
    ("gate_id", "survives"), [("F6-3", True), ("C.5", True), ("C.6", False), ("C.1", False)]
)
def test_what_stays_done_after_a_restore(gate_id, survives):
    assert gates.get_rules(gate_id).survives_gated_restore(gates.get_gate(gate_id)) is survives


def test_the_sudo_wrapper_passes_the_input_on_if_no_password_is_needed(tmp_path):
    (tmp_path / "ssh").write_text('#!/bin/sh\n[ "$1" = -n ] || { echo "$*"; cat; }\n')
    (tmp_path / "ssh").chmod(0o755)
    argv = ["/bin/bash", "-c", read_script("ssh-sudo.sh"), "", "-F", "config", "a", "sudo", "sh"]
    output = subprocess.check_output(argv, input=b"file", env={"PATH": f"{tmp_path}:/usr/bin:/bin"})
    assert output == b"-F config a sudo sh\nfile"
