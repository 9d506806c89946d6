"""Replay the output of the real Argo CD through the gates and the lab."""

import json
from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.cluster.queries.results import ReadInterval
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.application import (
    check_last_sync_succeeded,
    check_root_application,
    list_last_sync_warnings,
    parse_application,
    summarize_last_sync,
)
from rke2_acceptance.components.argocd.cli import (
    ArgoCdCli,
    build_argocd_command,
    check_argocd_versions,
    find_fatal_message,
    quote_error,
)
from rke2_acceptance.components.argocd.repository import check_repository_connected
from rke2_acceptance.records.applylog.redaction.redact import redact
from selftests.components.argocd.test_application import CLOCK, CLUSTER, NOW, URL
from selftests.components.argocd.test_drift import RESTORED, make_tracker
from selftests.components.argocd.test_repository import (
    EXPECTED_SECRET,
    check_repositories,
    connection,
)
from selftests.components.captured import ReplayClient, find_capture_by_title
from selftests.lab.world import ask, world_at

FILE = "argocd-3.4.7.out"
CAPTURED_URL = "http://127.0.0.1:8929/wetopi-platform/infrastructure.git"
FORWARD = "--port-forward --port-forward-namespace argocd"
FULL_SYNC = (
    "after a self-heal that followed an unrelated commit: a full sync, without "
    "operation.sync.resources"
)


def application(title):
    """Return the captured Application as if it was read just after its last comparison."""
    text = find_capture_by_title(FILE, title, "GET").stdout.replace(CAPTURED_URL, URL)
    compared = NOW.fromisoformat(json.loads(text)["status"]["reconciledAt"])
    return parse_application(text, ReadInterval(compared, compared + timedelta(seconds=1)))


def cli(title, command):
    capture = find_capture_by_title(FILE, title, command)
    streams = capture.stdout.replace(CAPTURED_URL, URL).encode(), capture.stderr.encode()
    at = NOW.fromisoformat("2026-12-25T22:00:45Z")
    return ArgoCdCli(
        CLUSTER, ReplayClient(lambda request: CommandResult(request, capture.rc, *streams, at, 60))
    )


@pytest.mark.parametrize(
    ("title", "g6", "g7"),
    [
        ("empty path, before the first sync", [], ["was never synced"]),
        ("empty path, after a sync by hand", [], []),
        ("after a self-heal", [], []),
        ("a hook ConfigMap", [], []),
        ("a warning", [], []),
        (
            "the API refuses a manifest, the sync is retried",
            ["OutOfSync", '"Bad_Name" is invalid'],
            ["`Running` and has been retried 4 times", '"Bad_Name" is invalid', "attempt #4"],
        ),
        ("the sync waits for a PostSync Job", [], ["`Running`", "hook batch/Job/smoke"]),
        (
            "that sync was terminated: Failed, yet Synced and Healthy",
            [],
            ["is Failed", "`Job platform/smoke` failed"],
        ),
        ("Degraded", ["`Degraded`"], []),
        ("the token is refused", ["ComparisonError", "Invalid username or token."], []),
    ],
)
def test_real_applications_give_their_causes(title, g6, g7):
    app = application(title)
    for findings, causes in (
        (check_root_application(app, CLUSTER, CLOCK), g6),
        (check_last_sync_succeeded(app, CLUSTER) or list_last_sync_warnings(app, CLUSTER), g7),
    ):
        assert bool(findings) == bool(causes), findings
        assert [cause for cause in causes if cause not in " ".join(findings)] == []
        for finding in findings:
            assert finding.hint.startswith('on wetopi-ops01: PATH="$PATH:$HOME/bin" KUBECONFIG=')
            assert finding.hint.splitlines()[0].endswith(FORWARD)


def test_the_first_sync_of_an_empty_path_is_recorded_as_trivial():
    root = json.dumps(world_at("g").objects.get("Application", "argocd", "root"))
    for app in (application("empty path, after a sync by hand"), parse_application(root)):
        assert summarize_last_sync(app)["applied"] == "0: only the namespace was created"
    assert summarize_last_sync(application("after a self-heal"))["applied"] == 1


@pytest.mark.parametrize(
    ("before", "after"),
    [("empty path, after a sync by hand", "after a self-heal"), ("after a self-heal", FULL_SYNC)],
)
def test_a_self_heal_between_two_polls_proves_the_drill(before, after):
    drill = make_tracker(application(before), "settings")
    assert drill.check_healed(application(after), RESTORED) == ()
    assert drill.saw_out_of_sync


def test_a_reachable_repository_passes_despite_the_noise():
    assert (
        check_repository_connected(
            cli("well", "repo list").repositories(), [EXPECTED_SECRET], CLOCK, CLUSTER
        )
        == ()
    )


@pytest.mark.parametrize(
    ("title", "cause", "ending"),
    [
        ("wrong token", "refuses the credential", "Invalid username or token."),
        ("Git refuses the connection", "Git server is unreachable", "connection refused"),
        ("Git does not answer (17 s)", "Git server is unreachable", "while awaiting headers)"),
        ("argocd-repo-server is down", "argocd-repo-server is unreachable", 'refused"'),
    ],
)
def test_a_new_token_is_advised_only_if_the_token_is_refused(title, cause, ending):
    (finding,) = check_repository_connected(
        cli(title, "repo list").repositories(), [EXPECTED_SECRET], CLOCK, CLUSTER
    )
    assert cause in finding.observed
    assert finding.details[0].endswith(f"{ending}`")
    assert ("token" in finding.hint) == (title == "wrong token")


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        ("dial tcp: lookup github.com on 10.68.0.10:53: no such host", "DNS and egress"),
        ("unexpected client error: unexpected requesting status code: 503", "check the Git server"),
        ("tls: failed to verify certificate: x509: unknown authority", "argocd-tls-certs-cm"),
        ("repository not found: Repository not found.", "valid token"),
        ("something new", "logs deploy/argocd-repo-server"),
    ],
)
def test_other_connection_errors_get_their_own_advice(error, advice):
    (finding,) = check_repositories(
        [connection("Failed", message=f"rpc error: code = Unknown desc = {error}")]
    )
    assert advice in finding.hint


@pytest.mark.parametrize(
    ("title", "cause", "advice"),
    [
        ("never logged in", "no session information", f"argocd login --username admin {FORWARD}"),
        ("the session is over", "password has changed since token issued", "argocd login"),
        (
            "after `argocd login --core`, kubeconfig without a namespace",
            'configmap "argocd-cm" not found',
            "argocd login",
        ),
        ("argocd-server is down", "Failed to establish connection", "logs deploy/argocd-server"),
    ],
)
@pytest.mark.parametrize("query", ["repositories", "require_login"])
def test_the_fatal_line_is_quoted_and_the_noise_is_not(query, title, cause, advice):
    with pytest.raises(InconclusiveError) as raised:
        getattr(cli(title, "repo list"), query)()
    assert cause in str(raised.value)
    assert advice in str(raised.value)
    assert "UnhandledError" not in str(raised.value)


def test_real_versions():
    assert cli("never logged in", "version").version() == ("v3.4.7+7b6113c",) * 2
    assert len(check_argocd_versions(cli("well", "version").version(), CLUSTER)) == 2
    assert "Failed to establish" in cli("argocd-server is down", "version").version().server.reason
    assert "argocd login" in cli("after `argocd login --core`", "version").version().server.reason


@pytest.mark.parametrize(
    ("title", "faults"), [("well", []), ("the session is over", ["gitops-logged-out"])]
)
def test_the_lab_logs_in_the_same_form_as_the_real_cli(title, faults):
    def form(stderr, rc):
        return rc, [list(json.loads(line)) for line in stderr.splitlines()]

    real, command = (
        find_capture_by_title(FILE, title, "repo list"),
        build_argocd_command(CLUSTER, "repo list -o json"),
    )
    lab = ask(world_at("g", *faults), CLUSTER.bastion.name, command)
    assert form(lab.err, lab.rc) == form(real.stderr, real.rc)


@pytest.mark.thorough
@given(st.text(), st.text(min_size=1))
def test_the_fatal_message_is_found_in_any_noise(noise, message):
    as_json = json.dumps({"level": "fatal", "msg": message})
    assert find_fatal_message(f"{noise}\n{as_json}") == message
    assert find_fatal_message(f'time="now" level=fatal msg={json.dumps(message)}') == message


@pytest.mark.thorough
@given(st.integers(0, 400), st.integers(0, 400))
def test_a_long_error_never_shows_a_part_of_a_word(before, after):
    word = "https://user:made-up-password@git.example/repo.git"
    quoted = quote_error(f"{'a ' * before}{word}{' b' * after} the cause")
    assert quoted.endswith("the cause`")
    assert redact(word) in quoted or not any(
        part in quoted for part in ("user", "made", "password")
    )


def test_a_server_without_tls_gets_advice_on_the_login():
    stderr = b'{"level":"fatal","msg":"Failed to establish connection to 127.0.0.1:40000: EOF"}'
    client = ReplayClient(lambda request: CommandResult(request, 1, b"", stderr, NOW, 1))
    with pytest.raises(InconclusiveError, match="add --plaintext"):
        ArgoCdCli(CLUSTER, client).repositories()


def test_a_token_that_was_just_repaired_needs_only_a_refresh():
    capture = find_capture_by_title(
        "argocd-3.4.7-states.out", "two minutes after the token was repaired"
    )
    text = capture.stdout.replace("https://git.example.com/platform/infrastructure.git", URL)
    finding, _ = check_root_application(parse_application(text), CLUSTER, CLOCK)
    assert finding.fix[0].startswith("If G.5 fails too")
    assert "from the last comparison" in finding.fix[1]
    assert finding.fix[2].endswith(f"argocd app get root --refresh {FORWARD}")
