"""Runners that delete an exposed credential, ended at any step.

The stop stands, nothing is sent twice, and only the exposed Secret ever goes.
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
LOOK = "--gate=G.4"
NAMED = (LOOK, "--authorize=ada", "--scope=G.4")
REVOKED = "--attest=G.4=token revoked on GitHub by ada"
STOP_FILE = "/home/ubuntu/.rke2-acceptance/lab/cleanup-stop-G.4"
SENT = "delete an exposed Secret: sending"


def exposing(folder):
    return lab_and_runners(folder, phase=Phase.G, nodes=6)


def expose(lab, runners):
    """The operator has made the credential anew, and etcd keeps it in plaintext; nobody knows."""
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


def there(lab):
    return lab.inside(
        lambda: (
            lab.world.objects.peek("Secret", gitops.NAMESPACE, gitops.REPOSITORY_SECRET) is not None
        )
    )


def others(lab):
    """Every other Secret."""

    def look():
        names = {each["metadata"]["name"] for each in lab.world.objects.iterate("Secret")}
        return names - {gitops.REPOSITORY_SECRET}

    return lab.inside(look)


def states(runners):
    return [each["state"] for each in runners.lines if each.get("step") == "CLEANUP STOP"]


def sent(runners):
    titles = [f"{each.get('step')}: {each.get('state')}" for each in runners.lines]
    return titles.count(SENT)


def kinds(lab, runners):
    """The lines of an undisturbed run, each with its number."""
    expose(lab, runners)
    ended = runners.run(*NAMED)
    assert ended.status == 1
    assert "it is deleted, as ada authorized" in ended.text
    # The line that sets the stop comes before all steps.
    titles = ["CLEANUP STOP: set", *runners.titles(GATE)]
    return {title: number for number, title in enumerate(titles, start=1)}


def test_after_sigkill_the_stop_stands_and_a_run_that_looks_sends_nothing(tmp_path):
    with exposing(tmp_path) as (lab, runners):
        for at in count(1):
            expose(lab, runners)
            kept = others(lab)
            ended = runners.run(*NAMED, kill=Kill(GATE, at))
            if runners.struck is None:
                break
            assert ended.status == -9, ended.text
            before, was_sent = there(lab), sent(runners)
            assert states(runners) == ["set"], runners.struck
            if at == 1:
                # What the killed gate said before does not count for others.
                assert "waits for G.4 (not run yet)" in runners.run("--gate=G.5").text
            looked = runners.run(LOOK)
            assert looked.status == 1
            assert "CLEANUP STOP stands since" in looked.text
            assert ("is there (UID" in looked.text) is before
            assert "needs your word" in looked.text
            assert (there(lab), sent(runners)) == (before, was_sent)
            assert others(lab) == kept
            if before and was_sent:
                assert re.search(r"`pytest --gate=G.4 .*` says what there is now", looked.text)
            assert "unmasked" not in looked.text
            runners.verify()
        assert "it is deleted, as ada authorized" in ended.text
        assert at > 6


def test_a_killed_deletion_is_ended_by_the_next_authorized_one(tmp_path):
    with exposing(tmp_path) as (lab, runners):
        at = kinds(lab, runners)[SENT]
        expose(lab, runners)
        runners.run(*NAMED, kill=Kill(GATE, at))
        # It was announced, and never left.
        assert there(lab)
        lab.release()
        ended = runners.run(*NAMED, REVOKED)
        assert "CLEANUP STOP is released seen ada@desk at " in " ".join(ended.text.split())
        assert not there(lab)
        assert states(runners) == ["set", "revocation stated", "released"]
        assert ended.status == 1


def test_after_a_signal_nothing_more_is_begun_and_what_was_sent_is_told(tmp_path):
    with exposing(tmp_path) as (lab, runners):
        for number, (kind, at) in enumerate(kinds(lab, runners).items()):
            means = ("SIGTERM", "SIGINT", "SIGHUP")[number % 3]
            expose(lab, runners)
            ended = runners.run(*NAMED, kill=Kill(GATE, at, means))
            assert ended.status == 2, (kind, ended.text)
            assert "Traceback" not in ended.text
            assert states(runners) == ["set"], kind
            assert not lab.inside(lab.locked), kind
            gone = kind in {SENT, "delete an exposed Secret: done"} or "known" in kind
            assert there(lab) is not gone, kind
            verdict = next(runners.last_lines("gate", gate=GATE))
            if kind == "CLEANUP STOP: set":
                assert verdict["verdict"] in {"UNKNOWN", "FAIL"}
            else:
                assert verdict["verdict"] == "FAIL", (kind, verdict["summary"])
            runners.verify()


def test_a_link_that_is_cut_as_it_is_sent_sends_nothing_again(tmp_path):
    with exposing(tmp_path) as (lab, runners):
        at = kinds(lab, runners)[SENT]
        for means in ("cut 0.3", "cut"):
            expose(lab, runners)
            ended = runners.run(*NAMED, kill=Kill(GATE, at, means))
            assert ended.status == 1, ended.text
            assert "CLEANUP STOP" in ended.text
            assert states(runners) == ["set"]
            assert sent(runners) == 1
            # The announced request never left.
            assert there(lab)
            lab.inside(lab.relay.mend)


def test_a_colleague_s_stop_and_a_full_disk_keep_the_secret(tmp_path):
    with exposing(tmp_path) as (lab, runners):
        at = kinds(lab, runners)["take the lock: done"]
        for means, says in (("stop", "a colleague stopped"), ("full", "the apply log is broken")):
            expose(lab, runners)
            ended = runners.run(*NAMED, kill=Kill(GATE, at, means))
            assert says in ended.text, ended.text
            assert there(lab)
            assert sent(runners) == 0
            lab.repair()


def test_to_clear_the_latch_ends_no_cleanup_stop_and_says_so(tmp_path):
    with exposing(tmp_path) as (lab, runners):
        expose(lab, runners)
        assert runners.run(LOOK).status == 1
        cleared = runners.run("--clear-latch=grace: nothing is frozen")
        assert cleared.status == 0
        assert "the CLEANUP STOP of G.4 stands: only `pytest --gate=G.4` ends it" in cleared.text
        assert "CLEANUP STOP stands since" in runners.run(LOOK).text
