"""Runs that delete an exposed credential, interrupted at each step.

The CLEANUP STOP stays active, no request is sent twice, and only the exposed Secret is deleted.
"""

import re
from itertools import count

import pytest

from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.components.ceph.storage import create_pending_secret
from rke2_acceptance.lab.model.phase import Phase
from selftests.drills.killed import lab_and_runners
from selftests.drills.outliving import STOP
from selftests.drills.runners import Kill

pytestmark = pytest.mark.thorough

GATE = "G.4"
READ_ONLY = "--gate=G.4"
AUTHORIZED = (READ_ONLY, "--authorize=ada", "--scope=G.4")
REVOKED = "--attest=G.4=token revoked on GitHub by ada"
STOP_FILE = "/home/ubuntu/.rke2-acceptance/lab/cleanup-stop-G.4"
SENT = "delete an exposed Secret: sending"


def phase_g_lab(folder):
    return lab_and_runners(folder, phase=Phase.G, nodes=6)


def expose(lab, runners):
    """Start a new log, and recreate the credential so that etcd stores it as plaintext."""
    runners.begin_log()

    def put():
        world = lab.world
        world.storage.secret_format_overrides[gitops.NAMESPACE, gitops.REPOSITORY_SECRET] = (
            "plaintext"
        )
        for path in (STOP_FILE, STOP):
            if world.bastion.files.exists(path):
                world.bastion.files.remove(path)
        gitops.set_up_argocd(world)
        create_pending_secret(world, world.objects, gitops.NAMESPACE, gitops.REPOSITORY_SECRET)

    lab.inside(put)
    if lab.inside(lab.locked):
        lab.release()


def secret_exists(lab):
    return lab.inside(
        lambda: (
            lab.world.objects.peek("Secret", gitops.NAMESPACE, gitops.REPOSITORY_SECRET) is not None
        )
    )


def other_secrets(lab):
    """Return the names of all Secrets except the exposed one."""

    def list_names():
        names = {secret["metadata"]["name"] for secret in lab.world.objects.iterate("Secret")}
        return names - {gitops.REPOSITORY_SECRET}

    return lab.inside(list_names)


def cleanup_stop_states(runners):
    return [line["state"] for line in runners.lines if line.get("step") == "CLEANUP STOP"]


def count_deletions(runners):
    titles = [f"{line.get('step')}: {line.get('state')}" for line in runners.lines]
    return titles.count(SENT)


def number_steps(lab, runners):
    """Run the gate undisturbed, and map each `step: state` to its line number."""
    expose(lab, runners)
    ended = runners.run(*AUTHORIZED)
    assert ended.status == 1
    assert "it is deleted, as ada authorized" in ended.text
    # The line that sets the stop comes before all steps.
    titles = ["CLEANUP STOP: set", *runners.titles(GATE)]
    return {title: number for number, title in enumerate(titles, start=1)}


@pytest.mark.extended
def test_after_sigkill_the_stop_stays_active_and_a_read_only_run_deletes_nothing(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        for at in count(1):
            expose(lab, runners)
            secrets_before = other_secrets(lab)
            ended = runners.run(*AUTHORIZED, kill=Kill(GATE, at))
            if runners.struck is None:
                break
            assert ended.status == -9, ended.text
            before, was_sent = secret_exists(lab), count_deletions(runners)
            assert cleanup_stop_states(runners) == ["set"], runners.struck
            if at == 1:
                # The earlier verdict of the killed gate no longer satisfies other gates.
                assert "waits for G.4 (not run yet)" in runners.run("--gate=G.5").text
            next_run = runners.run(READ_ONLY)
            assert next_run.status == 1
            assert "CLEANUP STOP is active since" in next_run.text
            assert ("exists (UID" in next_run.text) is before
            assert "manual sign-off required" in next_run.text
            assert (secret_exists(lab), count_deletions(runners)) == (before, was_sent)
            assert other_secrets(lab) == secrets_before
            if before and was_sent:
                assert re.search(r"`pytest --gate=G.4 .*` shows the current state", next_run.text)
            assert "unmask" not in next_run.text
            runners.verify()
        assert "it is deleted, as ada authorized" in ended.text
        assert at > 6


def test_the_next_authorized_run_completes_a_killed_deletion(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        at = number_steps(lab, runners)[SENT]
        expose(lab, runners)
        runners.run(*AUTHORIZED, kill=Kill(GATE, at))
        # The request was announced, but never sent.
        assert secret_exists(lab)
        lab.release()
        ended = runners.run(*AUTHORIZED, REVOKED)
        assert "CLEANUP STOP is released observed ada@desk at " in " ".join(ended.text.split())
        assert not secret_exists(lab)
        assert cleanup_stop_states(runners) == ["set", "revocation stated", "released"]
        assert ended.status == 1


def test_after_a_signal_no_step_is_started_and_a_sent_deletion_is_reported(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        for number, (step, at) in enumerate(number_steps(lab, runners).items()):
            action = ("SIGTERM", "SIGINT", "SIGHUP")[number % 3]
            expose(lab, runners)
            ended = runners.run(*AUTHORIZED, kill=Kill(GATE, at, action))
            assert ended.status == 2, (step, ended.text)
            assert "Traceback" not in ended.text
            assert cleanup_stop_states(runners) == ["set"], step
            assert not lab.inside(lab.locked), step
            gone = step in {SENT, "delete an exposed Secret: done"} or "known" in step
            assert secret_exists(lab) is not gone, step
            verdict = next(runners.last_lines("gate", gate=GATE))
            if step == "CLEANUP STOP: set":
                assert verdict["verdict"] in {"UNKNOWN", "FAIL"}
            else:
                assert verdict["verdict"] == "FAIL", (step, verdict["summary"])
            runners.verify()


def test_the_deletion_is_not_retried_when_the_connection_is_cut(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        at = number_steps(lab, runners)[SENT]
        for action in ("cut 0.3", "cut"):
            expose(lab, runners)
            ended = runners.run(*AUTHORIZED, kill=Kill(GATE, at, action))
            assert ended.status == 1, ended.text
            assert "CLEANUP STOP" in ended.text
            assert cleanup_stop_states(runners) == ["set"]
            assert count_deletions(runners) == 1
            # The announced request was never sent.
            assert secret_exists(lab)
            lab.inside(lab.relay.reconnect)


def test_a_stop_file_or_a_full_disk_prevents_the_deletion(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        at = number_steps(lab, runners)["take the lock: done"]
        for action, expected in (
            ("stop", "a colleague stopped"),
            ("full", "the apply log cannot be written"),
        ):
            expose(lab, runners)
            ended = runners.run(*AUTHORIZED, kill=Kill(GATE, at, action))
            assert expected in ended.text, ended.text
            assert secret_exists(lab)
            assert count_deletions(runners) == 0
            lab.repair()


def test_clearing_the_latch_reports_that_the_cleanup_stop_stays_active(tmp_path):
    with phase_g_lab(tmp_path) as (lab, runners):
        expose(lab, runners)
        assert runners.run(READ_ONLY).status == 1
        cleared = runners.run("--clear-latch=grace: nothing is frozen")
        assert cleared.status == 0
        advice = "the CLEANUP STOP of G.4 is still active: only `pytest --gate=G.4 --inventory="
        assert advice in cleared.text
        assert "` ends it" in cleared.text
        assert "CLEANUP STOP is active since" in runners.run(READ_ONLY).text
