"""A log or a message is stored only as a card's quote, and no quote has a generated word."""

import json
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
from rke2_acceptance.common.messages import random_words
from rke2_acceptance.components.nodes import journal
from rke2_acceptance.components.vip.fault_state import JOURNAL_COMMAND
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
    monkeypatch.setattr(random_words, "_known_words", set())


def command(line, stdout="", stderr=""):
    request = HostCommand("rke-cp01", line, 1)
    return CommandResult(request, 0, stdout.encode(), stderr.encode(), datetime.now(UTC), 0)


def response(path, body, status=200):
    text = body if isinstance(body, str) else json.dumps(body)
    return HttpResponse(KubeGet(path, 1), status, text.encode(), datetime.now(UTC), 0)


def write_entry(message):
    return json.dumps({"__REALTIME_TIMESTAMP": "1", "_MACHINE_ID": MACHINE_ID, "MESSAGE": message})


def store(result):
    note_free_text(result)
    return str(build_evidence([withhold_free_text(result)], 10_000))


CONDITIONS = {"status": {"conditions": [{"type": "Ready", "message": LINE}]}}
REPLIES = {
    "journal": command(JOURNAL_COMMAND, write_entry(LINE)),
    "journal with colours": command(JOURNAL_COMMAND, write_entry(list(f"\x1b[0m {LINE}".encode()))),
    "kernel": command("sudo -n journalctl -k -o cat", LINE),
    "etcd": command(journal._build_etcd_log_command(wetopi(), wetopi().nodes[0]).command, LINE),
    "reset": command("sudo -n tail -c 9000 /var/lib/reset-1.err", LINE),
    "kubectl logs": command("kubectl -n a logs deploy/b | tail", LINE),
    "crictl logs": command("sudo crictl logs 3f2a", stderr=LINE),
    "kubectl describe": command("kubectl -n a describe pod b", LINE),
    "kubectl get events": command("kubectl get events -A", LINE),
    "pod": response("/api/v1/namespaces/a/pods/b/log?container=c", LINE),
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


def test_an_object_in_yaml_is_evidence_without_its_messages():
    text = (
        "- message: |\n    plumtree\n\n    plumtree\n  phase: Failed\nmessage: a\n  plumtree\nb: c"
    )
    stored = withhold_free_text(command("kubectl get application a -o yaml", text)).stdout
    assert stored == b"- message: [not kept]\n  phase: Failed\nmessage: [not kept]\nb: c"
