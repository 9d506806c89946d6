"""Tests that B.7 requires a check script that is safe, works and probes as designed."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.texts import CAT_CHECK, CHECK, CURL, GETENT, RUN_CHECK, SCRIPT, STAT_CHECK
from selftests.components.world import Reply, healthy, with_keepalived_change

CP = "rke-cp02"
NO_FILE = "No such file or directory\n"
VARIABLES = """\
#!/bin/sh
TLS="/var/lib/rancher/rke2/server/tls"
HOST=127.0.0.1
readonly PORT=9345
URL="https://${HOST}:6443/readyz"
curl -sf --cacert "$TLS/server-ca.crt" --cert "$TLS/a.crt" --key "$TLS/a.key" "$URL" || exit 1
nc -z "$HOST" "$PORT"
"""
DOUBLING = "A0=xxxxxxxxxx\n" + "".join(f"A{n + 1}=$A{n}$A{n}\n" for n in range(60))


@pytest.mark.parametrize(
    ("command", "reply", "verdict", "expected_text"),
    [
        (STAT_CHECK, Reply("644 root root regular file\n"), "FAIL", "root:root 0644"),
        (STAT_CHECK, Reply("777 root root regular file\n"), "FAIL", "root:root 0777"),
        (STAT_CHECK, Reply("775 root adm regular file\n"), "FAIL", "root:adm 0775"),
        (STAT_CHECK, Reply("775 root root regular file\n"), "PASS", ""),
        (STAT_CHECK, Reply("755 ubuntu root regular file\n"), "FAIL", "ubuntu:root"),
        (STAT_CHECK, Reply("755 root root regular empty file\n"), "FAIL", "empty"),
        (STAT_CHECK, Reply("755 root root directory\n"), "FAIL", "directory"),
        (STAT_CHECK, Reply(stderr=f"stat: cannot statx '{CHECK}': {NO_FILE}", rc=1), "FAIL", "not"),
        (STAT_CHECK, Reply("rwx\n"), "UNKNOWN", ""),
        (STAT_CHECK, Reply(stderr="sudo: stat: command not found\n", rc=1), "UNKNOWN", ""),
        (RUN_CHECK, Reply(rc=1), "FAIL", "exits with status 1"),
        (RUN_CHECK, Reply(rc=1), "FAIL", "possible causes include"),
        (RUN_CHECK, Reply(stderr="curl: command not found\n", rc=127), "FAIL", "status 127"),
        (RUN_CHECK, Reply(stderr="sudo: a password is required\n", rc=1), "UNKNOWN", ""),
        (RUN_CHECK, Reply(silent="rke-cp02: no answer within 15 s"), "UNKNOWN", ""),
        (CAT_CHECK, Reply("#!/bin/sh\nexit 0\n"), "FAIL", "does not probe"),
        (CAT_CHECK, Reply(SCRIPT.replace("127.0.0.1:6443", "10.72.0.20:6443")), "FAIL", "/readyz"),
        (CAT_CHECK, Reply(SCRIPT.replace("/readyz", "/livez")), "FAIL", "/readyz"),
        (CAT_CHECK, Reply(SCRIPT.replace("/9345", "/9346")), "FAIL", "TCP 9345"),
        (CAT_CHECK, Reply(SCRIPT.replace("timeout 2", "# timeout 2")), "FAIL", "TCP 9345"),
        (CAT_CHECK, Reply(SCRIPT.replace("--key", "-x")), "FAIL", "without --key"),
        (CAT_CHECK, Reply(SCRIPT.replace("curl -sf", "curl -skf")), "FAIL", "without verifying"),
        (CAT_CHECK, Reply(SCRIPT.replace("curl -sf", "curl --insecure")), "FAIL", "verifying"),
        (CAT_CHECK, Reply(SCRIPT.replace("127.0.0.1", "localhost")), "PASS", ""),
        (CAT_CHECK, Reply(SCRIPT.replace("</dev/tcp/127.0.0.1/9345", "nc -z 127.0.0.1 9345")),
         "PASS", ""),
        (CAT_CHECK, Reply(SCRIPT.replace("curl -sf", "timeout -k 1 4 curl -sf")), "PASS", ""),
        (CAT_CHECK, Reply(VARIABLES), "PASS", ""),
        (CAT_CHECK, Reply(VARIABLES.replace("=9345", "=9345  # supervisor")), "PASS", ""),
        (CAT_CHECK, Reply(VARIABLES.replace("=9345", '="${PORT:-9345}"; A=1')), "PASS", ""),
        (CAT_CHECK, Reply(VARIABLES.replace("6443", "${API_PORT:-6443}")), "PASS", ""),
        (CAT_CHECK, Reply(VARIABLES.replace("6443", "${PORT:-6443}")), "FAIL", "/readyz"),
        (CAT_CHECK, Reply(VARIABLES.replace("=9345", "=$(cat a); PORT=${PORT:-9345}")),
         "UNKNOWN", "TCP 9345"),
        (CAT_CHECK, Reply(SCRIPT.replace("/readyz", "/readyz?verbose")), "PASS", ""),
        (CAT_CHECK, Reply(SCRIPT.replace("/readyz", "/readyz?timeout=2s")), "PASS", ""),
        (CAT_CHECK, Reply(SCRIPT.replace("/readyz", "/readyz?timeout=2s&exclude=etcd")),
         "FAIL", "/readyz"),
        (CAT_CHECK, Reply(SCRIPT.replace("6443", '"${API_PORT:-6443}"')), "PASS", ""),
        (CAT_CHECK, Reply(': "${P:=6443}"\n' + SCRIPT.replace("6443", "$P")), "PASS", ""),
        (CAT_CHECK, Reply(': "${P:=6444}"\n' + SCRIPT.replace("6443", "$P")), "FAIL", "/readyz"),
        (CAT_CHECK, Reply(SCRIPT.replace("/readyz", "/readyz?exclude=etcd")), "FAIL", "/readyz"),
        (CAT_CHECK, Reply(VARIABLES.replace("PORT=9345", "PORT=9346")), "FAIL", "TCP 9345"),
        (CAT_CHECK, Reply(VARIABLES.replace("PORT=9345", "PORT=$1")), "UNKNOWN", "TCP 9345"),
        (CAT_CHECK, Reply(VARIABLES.replace("PORT=9345", "PORT=$(x)")), "UNKNOWN", "TCP 9345"),
        (CAT_CHECK, Reply(SCRIPT + "#" * 70_000), "UNKNOWN", "too long"),
        (CAT_CHECK, Reply(DOUBLING), "UNKNOWN", "does not probe"),
        (CAT_CHECK, Reply(silent="rke-cp02: no answer within 15 s"), "UNKNOWN", ""),
        (CURL, Reply("\n000", rc=7), "FAIL", "exits 0 although the local /readyz is not ok"),
    ],
)  # fmt: skip
def test_the_check_script(command, reply, verdict, expected_text):
    world = healthy()
    world.say(CP, command, reply)
    run_gate(world, "B.7").expect(verdict, expected_text)


@pytest.mark.parametrize(
    ("assignment", "warns"),
    [
        (". /etc/default/check\nHOST=${HOST:-127.0.0.1}", True),
        ('source "/etc/default/check"; : "${HOST:=127.0.0.1}"\nHOST=${HOST:-localhost}', True),
        ("HOST=127.0.0.1\nF=/etc/default/check\n[ -r $F ] && . $F", True),
        ("HOST=127.0.0.1\nif true; then . /etc/default/check; fi", True),
        (". /etc/default/check\nHOST=127.0.0.1", False),
        ("# . /etc/default/check\nHOST=${HOST:-127.0.0.1}", False),
    ],
)
def test_a_sourced_file_warns_if_it_can_override_what_is_probed(assignment, warns):
    world = healthy()
    world.say(CP, CAT_CHECK, Reply(VARIABLES.replace("HOST=127.0.0.1", assignment)))
    warnings = run_gate(world, "B.7").expect("PASS").facts.get("remarks", [])
    assert ["`/etc/default/check`" in warning for warning in warnings] == [True] * warns


def test_failing_script_on_an_unready_server_is_inconclusive():
    world = healthy()
    world.say(CP, CURL, Reply("\n000", rc=7))
    world.say(CP, RUN_CHECK, Reply(rc=1))
    run_gate(world, "B.7").expect("UNKNOWN", "the local API is not ready")


@pytest.mark.parametrize("mode", ["777 root root", "755 ubuntu root", "644 root root"])
def test_a_script_that_others_can_change_is_never_run(mode):
    world = healthy()
    world.say(CP, STAT_CHECK, Reply(f"{mode} regular file\n"))
    assert run_gate(world, "B.7").verdict == "FAIL"
    assert RUN_CHECK not in world.commands(CP)


@pytest.mark.parametrize("launcher", ["/bin/bash", "/usr/bin/env bash", "/usr/bin/timeout 3 sh -e"])
@pytest.mark.parametrize(("status", "verdict"), [(0, "PASS"), (2, "FAIL")])
def test_the_script_runs_with_its_configured_shell(launcher, status, verdict):
    world = with_keepalived_change(CP, CHECK, f"{launcher} {CHECK}")
    world.say(CP, STAT_CHECK, Reply("644 root root regular file\n"))
    world.say(CP, f"sudo -n {launcher} {CHECK}", Reply(rc=status))
    run_gate(world, "B.7").expect(verdict)


@pytest.mark.parametrize("program", ["/bin/cat", "/bin/bash -n", "/home/ubuntu/bash"])
def test_passing_the_script_to_another_program_does_not_count(program):
    world = with_keepalived_change(CP, CHECK, f"{program} {CHECK}")
    run_gate(world, "B.7").expect("FAIL", "tracks 0 scripts")


def test_only_the_designed_script_is_ever_run():
    world = with_keepalived_change(CP, '"/etc/keepalived/check_rke2_api.sh"', '"/bin/rm -rf /"')
    assert run_gate(world, "B.7").verdict == "FAIL"
    assert not any("/bin/rm" in command for command in world.commands(CP))


@pytest.mark.parametrize(
    ("users", "getent", "run", "verdict"),
    [
        ("    script_user root\n", Reply(rc=2), RUN_CHECK, "PASS"),
        ("", Reply(rc=2), RUN_CHECK, "PASS"),
        ("", Reply("keepalived_script:x:997:997::/:/usr/sbin/nologin\n"),
         f"sudo -n -u keepalived_script {CHECK}", "PASS"),
        ("    script_user probe probe\n", Reply(rc=2), f"sudo -n -u probe {CHECK}", "PASS"),
        ("", Reply(stderr="getent: command not found\n", rc=127), "", "UNKNOWN"),
        ("", Reply("root:x:0:0\n"), "", "UNKNOWN"),
    ],
)  # fmt: skip
def test_the_script_runs_as_keepalived_would_run_it(users, getent, run, verdict):
    world = with_keepalived_change(CP, "    script_user root\n", users)
    world.say(CP, GETENT, getent)
    if run:
        world.say(CP, run, Reply())
    run_gate(world, "B.7").expect(verdict)
    read = {CAT_CHECK, STAT_CHECK}
    executed = [
        command for command in world.commands(CP) if command.endswith(CHECK) and command not in read
    ]
    assert executed == ([run] if run else [])


def test_a_user_that_cannot_read_the_key_fails():
    world = with_keepalived_change(CP, "script_user root", "script_user probe")
    refused = Reply(stderr="curl: (58) could not load PEM client certificate\n", rc=58)
    world.say(CP, f"sudo -n -u probe {CHECK}", refused)
    run_gate(world, "B.7").expect("FAIL", "run as probe exits with status 58")


def test_the_blocks_own_user_wins():
    world = with_keepalived_change(CP, "    interval 2\n", "    interval 2\n    user probe\n")
    world.say(CP, f"sudo -n -u probe {CHECK}", Reply(rc=1))
    assert run_gate(world, "B.7").verdict == "FAIL"
