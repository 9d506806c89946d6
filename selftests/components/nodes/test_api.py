"""Tests that B.1 and C.2 pass only on status 200 with `ok`, and fail only on a clear result.

Without anonymous access, health endpoints return 401, and curl still exits 0
(rancher/rke2#7374, k3s-io/k3s#3576).
"""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.world import healthy

GATES = ("B.1", "C.2")
FAILING = (
    b"[+]ping ok\n[+]log ok\n[-]etcd failed: reason withheld\n"
    b"[-]etcd-readiness failed: reason withheld\n[+]shutdown ok\nreadyz check failed\n"
)
UNAUTHORIZED = (
    b'{\n  "kind": "Status",\n  "message": "Unauthorized",\n  "reason": "Unauthorized",\n'
    b'  "code": 401\n}\n'
)


@pytest.mark.parametrize("gate", GATES)
@pytest.mark.parametrize(
    ("status", "body", "verdict", "expected_text"),
    [
        (200, b"ok", "PASS", ""),
        (200, b"ok\n", "FAIL", "expected 200 and `ok`"),
        (200, b"", "FAIL", "HTTP 200"),
        (200, b"<html>ok</html>", "FAIL", "HTTP 200"),
        (200, b"\xff\xfeok", "FAIL", "HTTP 200"),
        (500, FAILING, "FAIL", "failing etcd, etcd-readiness;"),
        (500, b"ok", "FAIL", "HTTP 500"),
        (503, b"apiserver not ready", "FAIL", "apiserver not ready"),
        (302, b"ok", "FAIL", "HTTP 302"),
        (401, UNAUTHORIZED, "UNKNOWN", "a TLS server responds"),
        (403, b"ok", "UNKNOWN", "403"),
    ],
)
def test_readyz_responses(gate, status, body, verdict, expected_text):
    world = healthy()
    world.readyz(status, body)
    run_gate(world, gate).expect(verdict, expected_text)


@pytest.mark.parametrize("gate", GATES)
@pytest.mark.parametrize(
    "reason",
    [
        "connection refused",
        "no route to host",
        (
            "10.72.0.20:6443: its certificate does not prove that it is this cluster's API "
            "(IP address mismatch, certificate is not valid for '10.72.0.20'.)"
        ),
    ],
)
def test_a_rejected_connection_fails(gate, reason):
    world = healthy()
    world.refuse(reason)
    run_gate(world, gate).expect("FAIL", reason)


def test_the_body_of_a_hostile_api_is_harmless_in_the_message():
    world = healthy()
    world.readyz(500, b"\x1b[2J" + b"x" * 100_000)
    text = run_gate(world, "B.1").text
    assert "\x1b" not in text
    assert len(text) < 600
