"""Tests of exec credential plugins and token files: when they are used, and how they fail."""

import json
import os
import pty
import select
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from rke2_acceptance.cluster.queries.requests import KubeGet, NoResponse
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube import user_credentials
from selftests.cluster.transport.kubeconfig_site import (
    TOKEN,
    V1,
    V1BETA1,
    Reply,
    build_status,
    get,
    print_credential,
)

REQUESTS = [KubeGet(f"/version?request={number}", 60) for number in range(12)]
COUNT_RUNS = "echo >> runs; RUN=$(($(wc -l < runs)))"
UNAUTHORIZED = build_status(401, "Unauthorized")
LOG_IN_AT_A_TERMINAL = """
import fcntl, os, select, signal, sys, termios, tty
from rke2_acceptance.cluster.transport.kube.user_kubeconfig import load_user_kubeconfig

# The program that started the selftests may ignore these signals, and that is inherited.
signal.signal(signal.SIGINT, signal.default_int_handler)
for number in (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU):
    signal.signal(number, signal.SIG_DFL)
fcntl.ioctl(0, termios.TIOCSCTTY, 0)
settings = termios.tcgetattr(0)
kubeconfig = load_user_kubeconfig(sys.argv[1], None, len)
try:
    kubeconfig.log_in()
    print(kubeconfig.credentials.get().authorization)
except KeyboardInterrupt:
    print("interrupted")
print("restored:", os.tcgetpgrp(0) == os.getpgrp() and termios.tcgetattr(0) == settings)
tty.setcbreak(0, termios.TCSANOW)
print("unread:", os.read(0, 100) if select.select([0], [], [], 0)[0] else b"")
"""
# On a busy machine, the plugin can get as far as the terminal before the suite runs again.
LET_THE_PLUGIN_RUN_FIRST = """
import os, subprocess

class Popen(subprocess.Popen):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        assert os.WIFSTOPPED(os.waitpid(self.pid, os.WUNTRACED)[1])

subprocess.Popen = Popen
"""


@pytest.fixture
def site(kubeconfig_site):
    return kubeconfig_site


@pytest.fixture
def advance_clock(monkeypatch):
    """Provide a function that moves the clock by which credentials expire."""

    def advance(**duration):
        class LaterDatetime(datetime):
            @classmethod
            def now(cls, tz=None):
                return datetime.now(tz) + timedelta(**duration)

        monkeypatch.setattr(user_credentials, "datetime", LaterDatetime)

    return advance


def load_counting_plugin(site, **status):
    """Load a kubeconfig whose plugin prints token-1 on its first run, then token-2 and so on."""
    script = f"{COUNT_RUNS}\n{print_credential(token='token-$RUN', **status)}"
    return site.load(user=site.write_plugin(script))


def count_runs(site):
    path = site.directory / "runs"
    return path.read_text().count("\n") if path.exists() else 0


def in_minutes(minutes):
    return f"{datetime.now(UTC) + timedelta(minutes=minutes):%FT%TZ}"


def open_lifeline(site):
    """Return the read end of a pipe that ends when every process that has opened it has ended."""
    os.mkfifo(site.directory / "lifeline")
    return os.fdopen(os.open(site.directory / "lifeline", os.O_RDONLY | os.O_NONBLOCK), "rb", 0)


def read_when_ready(file):
    assert select.select([file], [], [], 60)[0]
    return file.read(4096)


def test_loading_runs_nothing_and_logging_in_runs_the_plugin_once(site):
    kubeconfig = load_counting_plugin(site)
    assert count_runs(site) == 0
    kubeconfig.log_in()
    assert site.secrets == ["token-1"]
    site.connect(kubeconfig).send(REQUESTS)
    assert {seen.authorization for seen in site.seen} == {"Bearer token-1"}
    assert count_runs(site) == 1


def test_an_expired_credential_is_renewed_once_for_all_threads(site, advance_clock):
    kubeconfig = load_counting_plugin(site, expirationTimestamp=in_minutes(15))
    kubeconfig.log_in()
    advance_clock(minutes=16)
    site.connect(kubeconfig).send(REQUESTS)
    assert {seen.authorization for seen in site.seen} == {"Bearer token-2"}
    assert site.secrets == ["token-1", "token-2"]


def test_a_clock_that_is_ahead_does_not_run_the_plugin_for_every_request(site):
    site.connect(load_counting_plugin(site, expirationTimestamp=in_minutes(-5))).send(REQUESTS)
    assert count_runs(site) == 1


def test_a_401_renews_the_credential_once_for_all_threads(site):
    site.respond = lambda request: (
        UNAUTHORIZED if request.seen.authorization == "Bearer token-1" else Reply()
    )
    results = site.connect(load_counting_plugin(site)).send(REQUESTS)
    assert {result.status for result in results.values()} == {200}
    assert count_runs(site) == 2


def test_a_renewed_credential_that_is_rejected_too_is_not_renewed_until_the_next_round(site):
    site.respond = lambda _: UNAUTHORIZED
    client = site.connect(load_counting_plugin(site))
    (finding,) = {result.reason for result in client.send(REQUESTS).values()}
    assert "does not accept the kubeconfig's credentials" in finding
    assert count_runs(site) == 2
    client.clear_cache()
    client.send(REQUESTS)
    assert count_runs(site) == 3


def test_a_renewed_certificate_is_presented_on_a_new_connection(site):
    for number, name in enumerate(["alice", "bob"], 1):
        pair = site.authority.issue(name)
        status = {
            "clientCertificateData": pair.certificate.decode(),
            "clientKeyData": pair.key.decode(),
        }
        site.write(f"print-{number}", print_credential(**status))
    site.respond = lambda request: UNAUTHORIZED if request.seen.certificate == "alice" else Reply()
    kubeconfig = site.load(user=site.write_plugin(f"{COUNT_RUNS}; . ./print-$RUN"))
    assert get(site.connect(kubeconfig)).status == 200
    assert [seen.certificate for seen in site.seen] == ["alice", "bob"]
    assert site.secrets[-1] == pair.key.decode()


def test_a_plugin_that_fails_during_the_run_is_one_finding_and_nothing_is_sent(site):
    script = f"{COUNT_RUNS}; echo 'the session has expired' >&2; exit 3"
    results = site.connect(site.load(user=site.write_plugin(script))).send(REQUESTS).values()
    assert {type(result) for result in results} == {NoResponse}
    (finding,) = {result.reason for result in results}
    assert "exited with status 3 (its error output may contain secrets" in finding
    assert "the session has expired" not in finding
    assert finding.hint.endswith("auth whoami")
    assert finding.cause.startswith("the credential plugin")
    assert (count_runs(site), site.api.accepted) == (1, 0)


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("echo hush", "did not print an ExecCredential as JSON"),
        ("true", "did not print an ExecCredential as JSON"),
        ("""echo '{"token": "hush"}'""", "not an ExecCredential"),
        ("echo 'status: [hush'", "did not print an ExecCredential as JSON or YAML"),
        ("echo 'status: {token: hush}'", "not an ExecCredential with an `apiVersion`"),
        (f"echo 'kind: Secret\napiVersion: {V1BETA1}\nstatus: {{token: hush}}'", "not an Exec"),
        (print_credential(V1, token="hush"), f"an `apiVersion` other than {V1BETA1}"),
        (f"""echo '{{"kind": "ExecCredential", "apiVersion": "{V1BETA1}"}}'""", "a `status`"),
        (print_credential(), "neither a token nor"),
        (print_credential(token="hush", clientKeyData="hush"), "neither a token nor"),
        (print_credential(token=["hush"]), "not a string"),
        (print_credential(token="hush\r\nA: b"), "a line break"),
        (print_credential(token="hush", expirationTimestamp="hush"), "that is not valid"),
        (print_credential(token="hush", expirationTimestamp="2099-01-01"), "without a time zone"),
        (print_credential(clientCertificateData="hush", clientKeyData="hush"), "do not match"),
        (f"{print_credential(token='hush')}\nexit 1", "exited with status 1"),
        ("kill -TERM $$", "was ended by signal 15"),
        ("yes hush", "printed more than 1 MiB"),
    ],
)
def test_a_plugin_without_a_usable_credential_is_reported_without_its_output(site, script, message):
    with pytest.raises(TransportError, match=message) as raised:
        site.load(user=site.write_plugin(script, args=["--client-secret=hush"])).log_in()
    assert "hush" not in str(raised.value)
    assert "auth whoami" in raised.value.finding.hint


def test_a_missing_plugin_is_reported_with_its_install_hint(site):
    user = site.write_plugin("", command="no-such-plugin", installHint="Run:\n  make install")
    with pytest.raises(TransportError, match=r"`no-such-plugin` was not found.*make install"):
        site.load(user=user).log_in()


def test_a_plugin_that_is_not_executable_is_reported(site):
    user = site.write_plugin("", command=site.write("not-executable", ""))
    with pytest.raises(TransportError, match="could not be started: Permission denied"):
        site.load(user=user).log_in()


def test_a_plugin_that_always_needs_a_terminal_is_not_run_without_one(site):
    user = site.write_plugin(COUNT_RUNS, interactiveMode="Always")
    assert "needs a terminal" in get(site.connect(site.load(user=user))).reason
    assert count_runs(site) == 0


def test_secrets_in_a_plugins_options_and_variables_are_registered(site):
    arguments = ["token", "--oidc-client-secret=first", "--password", "second", "--user", "alice"]
    variables = [
        {"name": "AWS_SECRET_ACCESS_KEY", "value": "third"},
        {"name": "AWS_PROFILE", "value": "prod"},
    ]
    site.load(user=site.write_plugin("", args=arguments, env=variables))
    assert sorted(site.secrets) == ["first", "second", "third"]


def test_a_plugin_is_told_about_the_cluster_only_if_it_asks(site):
    script = f'printf %s "$KUBERNETES_EXEC_INFO" > info\n{print_credential(token=TOKEN)}'
    specs = []
    for asks in (False, True):
        get(site.connect(site.load(user=site.write_plugin(script, provideClusterInfo=asks))))
        specs.append(json.loads((site.directory / "info").read_text())["spec"])
    assert specs[0] == {"interactive": False}
    assert specs[1]["cluster"]["server"] == site.url


def test_a_plugin_may_leave_a_helper_running_that_keeps_its_output_open(site):
    os.mkfifo(site.directory / "release")
    script = f"cat release &\n{print_credential(token=TOKEN)}"
    site.load(user=site.write_plugin(script)).log_in()
    (site.directory / "release").write_text("")
    assert site.secrets == [TOKEN]


@pytest.mark.thorough
def test_a_plugin_that_hangs_is_ended_with_its_children(site):
    script = "exec 3> lifeline; echo 'Open the login page' >&2; sleep 600 & wait"
    with open_lifeline(site) as lifeline:
        with pytest.raises(
            TransportError, match=r"timed out after 2 s .*only to a terminal"
        ) as error:
            site.load(user=site.write_plugin(script)).log_in(timeout=2)
        assert "Open the login page" not in str(error.value)
        assert read_when_ready(lifeline) == b""


def test_a_plugin_that_hangs_times_out(site):
    with pytest.raises(TransportError, match=r"timed out after 0\.05 s"):
        site.load(user=site.write_plugin("exec sleep 600")).log_in(timeout=0.05)


def test_closing_the_client_ends_a_plugin_that_a_request_has_started(site):
    script = "exec 3> lifeline; sleep 600 & echo started >&3; wait"
    client = site.connect(site.load(user=site.write_plugin(script)))
    with open_lifeline(site) as lifeline, ThreadPoolExecutor() as pool:
        request = pool.submit(get, client)
        assert read_when_ready(lifeline) == b"started\n"
        client.close()
        assert "was ended by signal 9" in request.result().reason
        assert read_when_ready(lifeline) == b""


def type_at_the_prompt(site, keys, *, setup="", before_reading=""):
    """Log in at a terminal with a plugin that asks for a password, and return the output."""
    script = f"""
        case $KUBERNETES_EXEC_INFO in *'"interactive": true'*) ;; *) exit 1;; esac
        stty -echo
        printf 'Password: ' >&2
        {before_reading}
        read -r password < /dev/tty
        {print_credential(token="$password")}"""
    path = site.write_kubeconfig(user=site.write_plugin(script))
    ours, theirs = pty.openpty()
    with (
        os.fdopen(ours, "r+b", 0) as terminal,
        subprocess.Popen(
            [sys.executable, "-c", setup + LOG_IN_AT_A_TERMINAL, path],
            stdin=theirs,
            stdout=subprocess.PIPE,
            stderr=theirs,
            cwd=Path(__file__).resolve().parents[3],
            start_new_session=True,
        ) as process,
    ):
        try:
            assert read_when_ready(terminal) == b"Password: "
            terminal.write(keys)
            return process.communicate(timeout=60)[0].decode().splitlines()
        finally:
            process.kill()
            os.close(theirs)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("keys", "expected"), [(b"\x1ahunter2\n", "Bearer hunter2"), (b"\x03", "interrupted")]
)
@pytest.mark.parametrize("setup", ["", LET_THE_PLUGIN_RUN_FIRST], ids=["any-order", "plugin-first"])
def test_a_plugin_can_ask_for_a_password_at_the_terminal(site, setup, keys, expected):
    """Ctrl-Z before the password has no lasting effect, and Ctrl-C interrupts the run."""
    output = type_at_the_prompt(site, keys, setup=setup)
    assert output == [expected, "restored: True", "unread: b''"]


@pytest.mark.thorough
def test_a_plugin_goes_on_after_its_child_has_suspended_itself(site):
    output = type_at_the_prompt(site, b"hunter2\n", before_reading="sh -c 'kill -STOP $$'")
    assert output[0] == "Bearer hunter2"


@pytest.mark.thorough
def test_an_unfinished_password_does_not_reach_the_shell(site):
    interrupt = "read -r first_line; kill -INT $PPID"
    output = type_at_the_prompt(site, b"\nhunter2", before_reading=interrupt)
    assert output == ["interrupted", "restored: True", "unread: b''"]


@pytest.mark.thorough
def test_a_command_that_is_typed_after_the_password_reaches_the_shell(site):
    output = type_at_the_prompt(site, b"hunter2\ndate", before_reading="trap 'stty echo' EXIT")
    assert output[-1] == "unread: b'date'"


def test_a_token_file_is_read_again_after_a_minute_and_after_a_401(site, advance_clock):
    site.respond = lambda request: (
        UNAUTHORIZED if request.seen.authorization == "Bearer revoked" else Reply()
    )
    client = site.connect(site.load(user={"tokenFile": site.write("token", "revoked")}))
    site.write("token", "second")
    assert get(client).status == 200
    site.write("token", "third")
    get(client)
    advance_clock(seconds=61)
    get(client)
    (site.directory / "token").unlink()
    advance_clock(seconds=122)
    get(client)
    tokens = [seen.authorization.removeprefix("Bearer ") for seen in site.seen]
    assert tokens == ["revoked", "second", "second", "third", "third"]
    assert site.secrets == ["revoked", "second", "third"]
