"""A log or a message is stored only as a card's quote, and no quote has a generated word."""

import json
import re
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.free_text import note_free_text, withhold_free_text
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeGet,
)
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.messages import quotes, random_words
from rke2_acceptance.common.workstation.installation import PACKAGE_DIR
from rke2_acceptance.components.nodes import journal
from rke2_acceptance.operations.diagnosis.examination.reduction import format_quote
from rke2_acceptance.records.applylog.evidence import build_evidence
from rke2_acceptance.records.applylog.redaction.redact import redact
from selftests.components.world import wetopi
from selftests.session.acceptance.test_earlier_wordings import covers
from selftests.session.acceptance.test_fault_identities import serialize

SECRET = "Gw5nXc2RbT8yKd4P"
LINE = f"pod db-7d9x8b6k5z-x2k4p of member 8e9e05c52164694d sent plumtree\n{SECRET}"
MACHINE_ID = "5c1e7a9b3d2f4e6a8b0c1d3e5f7a9b2c"


@pytest.fixture(autouse=True)
def _nothing_is_noted(monkeypatch):
    monkeypatch.setattr(random_words, "_noted_words", set())
    monkeypatch.setattr(quotes, "_noted_urls", set())
    monkeypatch.setattr(quotes, "_noted_hex", set())
    monkeypatch.setattr(random_words, "_known_words", set())


def command(line, stdout="", stderr="", **options):
    request = HostCommand("rke-cp01", line, 1, **options) if isinstance(line, str) else line
    return CommandResult(request, 0, stdout.encode(), stderr.encode(), datetime.now(UTC), 0)


def response(path, body, status=200, **options):
    text = body if isinstance(body, str) else json.dumps(body)
    return HttpResponse(KubeGet(path, 1, **options), status, text.encode(), datetime.now(UTC), 0)


def write_entry(message):
    return json.dumps({"__REALTIME_TIMESTAMP": "1", "_MACHINE_ID": MACHINE_ID, "MESSAGE": message})


def store(result):
    note_free_text(result)
    return str(build_evidence([withhold_free_text(result)], 10_000))


CONDITIONS = {"status": {"conditions": [{"type": "Ready", "message": LINE}]}}
JOURNAL = journal._build_journal_command(wetopi(), wetopi().nodes[0], 0)
REPLIES = {
    "journal": command(JOURNAL, write_entry(LINE)),
    "journal with colours": command(JOURNAL, write_entry(list(f"\x1b[0m {LINE}".encode()))),
    "etcd": command(journal._build_etcd_log_command(wetopi(), wetopi().nodes[0]), LINE),
    "pod": response("/api/v1/namespaces/a/pods/b/log?container=c", LINE, is_log=True),
    "event": response("/api/v1/events", {"items": [{"reason": "Failed", "message": LINE}]}),
    "new event": response("/apis/events.k8s.io/v1/events", {"items": [{"note": LINE}]}),
    "condition": response("/api/v1/nodes/a", CONDITIONS),
    "kubectl get": command("kubectl get node a -o json", json.dumps(CONDITIONS)),
    "cut off": command("kubectl get node a -o json", json.dumps(CONDITIONS)[:-2]),
}


@pytest.mark.parametrize("kind", REPLIES)
def test_no_word_of_it_is_evidence_and_a_quote_keeps_only_the_names(kind):
    stored = store(REPLIES[kind])
    assert "not kept" in stored
    assert "plumtree" not in stored
    assert SECRET not in stored
    assert redact(LINE) == LINE.replace(SECRET, "[redacted]")
    assert SECRET not in redact(repr(LINE))
    assert redact(f"its machine ID is {MACHINE_ID}").endswith(MACHINE_ID)


@pytest.mark.parametrize(
    "result",
    [
        command("rke2 etcd-snapshot ls", stderr=LINE),
        command("cilium connectivity test", LINE),
        command("helm history cilium", LINE),
        response("/api/v1/pods", {"kind": "Status", "message": LINE}, 403),
        response("/readyz", LINE, 500),
    ],
)
def test_an_error_is_evidence_without_its_generated_words(result):
    stored = store(result)
    assert "8e9e05c52164694d" in stored
    assert SECRET not in stored


@pytest.mark.parametrize("line", ["df /var/log /var/log/pods", "ls -d /var/log/pods/*", "cat /id"])
def test_other_output_is_evidence_as_it_is(line):
    assert SECRET in store(command(line, SECRET))


def test_a_field_that_is_an_id_stays_although_a_message_has_it():
    store(response("/api/v1/events", {"message": f"started {MACHINE_ID}"}))
    assert redact(MACHINE_ID) == MACHINE_ID
    assert redact(f"started {MACHINE_ID}") == "started [redacted]"


def test_a_pod_keeps_its_name_although_a_message_has_its_hash_alone():
    store(response("/api/v1/events", {"message": "hash 7d9x8b6k5z"}))
    assert redact("pod db-7d9x8b6k5z-x2k4p") == "pod db-7d9x8b6k5z-x2k4p"


def test_a_quote_that_is_cut_has_no_half_of_the_word():
    store(REPLIES["pod"])
    for length in range(170, 200):
        assert SECRET[:4] not in excerpt(f"{'a' * length} {SECRET} {'b ' * 200}")


@pytest.mark.parametrize(
    "error",
    [
        "UPGRADE FAILED: execution error at (db/secret.yaml:4:7): @ is too short",
        "login failed with @ {Name:SALT Value:@}",
    ],
)
def test_the_quote_of_an_examined_log_has_no_generated_word(error):
    assert format_quote(error.replace("@", SECRET)) == error.replace("@", "[redacted]")


@pytest.mark.parametrize("has_digests", [True, False])
@pytest.mark.parametrize("identity", [(), (f"refused {SECRET}",)])
def test_an_acceptance_that_was_stored_with_the_word_still_counts(has_digests, identity):
    finding = Finding("pod db fails", details=[excerpt(f"refused {SECRET}")], identity=identity)
    accepted = serialize([finding])
    assert SECRET in str(accepted)
    if not has_digests:
        del accepted["identities"], accepted["text_digest"]
    store(REPLIES["event"])
    assert covers(accepted, [finding])
    assert not covers(accepted, [Finding("pod db fails", details=["it is full"])])


def test_an_object_and_its_image_keep_their_names_although_a_message_has_them():
    name, image = f"backup-{MACHINE_ID}-x2k4p", "app:r8w2kd7xq4mz7c1v"
    message = f"{name} cannot pull {image} with {SECRET}"
    store(response("/api/v1/pods", {"name": name, "image": image, "message": message}))
    assert redact(message) == message.replace(SECRET, "[redacted]")


def test_each_module_that_reads_a_log_says_so():
    reads_log = re.compile(r"journalctl.*--no-pager|fault_state.JOURNAL_COMMAND|/log[?\"]")
    texts = {path: path.read_text() for path in PACKAGE_DIR.glob("[co]*/**/*.py")}
    silent = {
        path.name for path, text in texts.items() if reads_log.search(text) and "is_log" not in text
    }
    # These only name a command, a path or a permission.
    assert silent <= {"fault_state.py", "api_client.py", "permissions.py", "resources.py"}


@pytest.mark.parametrize(
    ("url", "quoted"),
    [
        ("https://ping.example.com/bb3e1d43-dd92-4c14", "https://ping.example.com/…"),
        ("https://ntfy.example.com:8443/plum-tree?a=b", "https://ntfy.example.com:8443/…"),
        ("https://chat.example.com/api/v1/plum-tree", "https://chat.example.com/…"),
        ("https://10.0.0.1:443/apis/apps/v1/a?sig=plum", "https://10.0.0.1:443/apis/apps/v1/a?…"),
        ("https://127.0.0.1:6444/cacerts", "https://127.0.0.1:6444/cacerts"),
        ("unix:///run/containerd.sock", "unix:///run/containerd.sock"),
    ],
)
def test_a_quoted_url_ends_after_its_host_unless_it_is_the_clusters(url, quoted):
    assert format_quote(f'Get "{url}": EOF') == f'Get "{quoted}": EOF'


def test_a_url_in_a_message_loses_its_path_but_advice_keeps_a_repository():
    repository = "https://git.example.com/ops/k8s-platform.git"
    message = f'Get "https://a.example/plum-tree" or https://b.example/bb3e1d43 for {repository}'
    store(response("/api/v1/events", {"message": message}))
    assert redact(message) == re.sub("plum-tree|bb3e1d43", "[redacted]", message)


@pytest.mark.parametrize(
    "result",
    [
        command("PW=plumtree app plumtree", f"plumtree {SECRET}", SECRET, is_private=True),
        response("/apis/a/v1/b?c=plumtree", {"b": "plumtree", "message": SECRET}, is_private=True),
    ],
)
def test_of_a_users_request_only_sizes_are_stored_and_no_word_is_noted(result):
    stored = store(result)
    assert re.search(r"\[not kept: \d+ bytes\]", stored)
    assert "plumtree" not in stored
    assert SECRET not in stored
    assert redact(SECRET) == SECRET
