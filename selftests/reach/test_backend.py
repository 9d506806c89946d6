"""testinfra's `host` on the bastion connection."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.host import ClusterHost


@pytest.fixture
def cp01(site):
    return ClusterHost(site.asker(), "rke-cp01")


def test_run_keeps_streams_apart_and_255_is_an_exit_code(cp01):
    result = cp01.run("exit %s", "255")
    assert (result.rc, result.stdout_bytes, result.stderr_bytes) == (255, b"out\n", b"err\n")
    assert result.stdout == "out\n"


def test_modules_work(site, cp01):
    site.cp01.answers = {
        "test -e /etc/hosts": (0, b"", b""),
        "test -e /etc/none": (1, b"", b""),
        "stat -Lc %a /etc/hosts": (0, b"644\n", b""),
        "stat -Lc %F -- /etc/none": (1, b"", b"stat: No such file or directory\n"),
        "systemctl is-active keepalived": (0, b"active\n", b""),
    }
    assert cp01.file("/etc/hosts").exists
    assert not cp01.file("/etc/none").exists
    assert cp01.file("/etc/hosts").mode == 0o644
    asked = len(site.cp01.commands)
    assert cp01.service("keepalived").is_running
    assert len(site.cp01.commands) == asked + 1


def test_sudo_never_asks_for_a_password(site, cp01):
    with cp01.sudo():
        cp01.run("id")
        with cp01.sudo("etcd"):
            cp01.run("id")
    cp01.run("id")
    assert site.cp01.commands == [
        "sudo -n /bin/sh -c id",
        "sudo -n /bin/sh -c 'sudo -n -u etcd /bin/sh -c id'",
        "id",
    ]


def test_a_lost_link_is_no_exit_code(cp01):
    with pytest.raises(Undecided, match="the connection was lost after"):
        cp01.run("cut")


def test_bytes_that_are_not_utf_8_are_said_when_read_as_text(cp01):
    result = cp01.run("out 3")
    assert result.stdout_bytes == b"\xff\xff\xff"
    with pytest.raises(Undecided, match="not UTF-8"):
        _ = result.stdout


def test_output_beyond_the_cap_is_not_judged(site):
    host = ClusterHost(site.asker(read_cap_bytes=10), "rke-cp01")
    with pytest.raises(Undecided, match="printed 90 bytes more than the read cap"):
        host.run("out 100")


def test_answers_are_evidence(site):
    asker = site.asker()
    host = ClusterHost(asker, "rke-cp01")
    host.run("exit 3")
    (answer,) = asker.used()
    assert getattr(answer, "rc", None) == 3
    assert asker.bastion.connections == 1


def test_root_is_for_the_thread_that_asked_for_it(site, cp01):
    with cp01.sudo(), ThreadPoolExecutor() as beside:
        beside.submit(cp01.run, "id").result()
    assert site.cp01.commands == ["id"]
