"""Tests of encryption check (i), which queries every server separately."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.rke2 import AppliedServers
from rke2_acceptance.components.secrets.encryption import (
    Encryption,
    check_encryption_enabled,
    check_encryption_unchanged,
    exclude_pending_servers,
    parse_encryption_status,
)
from selftests.components import k3s
from selftests.components.drill_world import build_drill_world
from selftests.components.texts import CPS, GET_NODES, items, node_object
from selftests.components.world import Reply, wetopi

STATUS = "sudo -n /usr/local/bin/rke2 secrets-encrypt status -o json"
KEY = "rke2.io/encryption-config-hash"
HASH = f"start-{'3' * 64}"
TEXT = """Encryption Status: Enabled
Current Rotation Stage: start
Server Encryption Hashes: All hashes match

Active  Key Type  Name
------  --------  ----
 *      AES-CBC   aescbckey

"""


def status(**changes):
    fields = {
        "stage": "start",
        "activekey": "AES-CBC aescbckey",
        "enable": True,
        "hashmatch": True,
    } | changes
    return Reply(json.dumps({key: value for key, value in fields.items() if value is not None}))


def annotated(**hashes):
    nodes = []
    for name in CPS:
        node = node_object(name)
        value = hashes.get(name.replace("-", "_"), HASH)
        node["metadata"]["annotations"] = {} if value is None else {KEY: value}
        nodes.append(node)
    return Reply(items(nodes))


def world(nodes=None, **changed):
    world = build_drill_world()
    for name in CPS:
        world.say(name, STATUS, changed.get(name.replace("-", "_"), status()))
    world.say("rke-cp01", GET_NODES, nodes or annotated())
    return world


def query_status(world):
    return Encryption(world.cluster, world).cluster_status()


def check_servers(nodes=None, **changed):
    return check_encryption_enabled(query_status(world(nodes, **changed)), wetopi())


def test_every_control_plane_encrypts():
    assert check_servers() == ()


@pytest.mark.parametrize(
    "reply",
    [
        Reply(TEXT),
        Reply(TEXT.replace("start", "reencrypt_finished")),
        status(stage="reencrypt_finished", activekey="AES-CBC aescbckey-2026-11-30T13:28:03Z"),
        status(activekey="aescbckey"),
        status(activekey="aescbckey-2026-11-30T13:28:03Z"),
        status(inactivekeys=["AES-CBC old"]),
    ],
)
def test_valid_statuses_pass(reply):
    assert check_servers(rke_cp02=reply) == ()


def test_a_contradictory_status_is_inconclusive():
    with pytest.raises(InconclusiveError, match="contradict"):
        check_servers(rke_cp02=status(hasherror="hash does not match between a and b"))


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        (status(hashmatch=None), "hashes do not match"),
        (
            status(hashmatch=None, hasherror="hash does not match between a and b"),
            "hashes do not match (`hash does not match between a and b`",
        ),
        (status(enable=False, activekey=""), "is not enabled"),
        (status(enable=None), "is not enabled"),
        (Reply('{"stage":"","activekey":""}'), "is not enabled"),
        (Reply("Encryption Status: Disabled, no configuration file found\n"), "is not enabled"),
        (status(stage="rotate"), "rotation stage is `rotate`"),
        (status(stage="prepare"), "rotation stage is `prepare`"),
        (status(stage="reencrypt_active"), "rotation stage is `reencrypt_active`"),
        (status(activekey=""), "no key is active"),
        (status(activekey="XSalsa20-POLY1305 secretboxkey"), "expected an AES-CBC key"),
        (status(activekey="secretboxkey"), "expected an AES-CBC key"),
        (Reply(TEXT.replace("All hashes match", "hash does not match between a and b")), "hashes"),
        (Reply(TEXT.replace("Enabled", "Disabled").replace(" *  ", "    ")), "is not enabled"),
    ],
)
def test_unhealthy_statuses_fail(reply, message):
    findings = check_servers(rke_cp02=reply)
    assert any(message in finding for finding in findings), findings
    assert all(finding.startswith("rke-cp02: ") for finding in findings)


@pytest.mark.parametrize(
    ("nodes", "message"),
    [
        (annotated(rke_cp03=None), "rke-cp03 has no annotation"),
        (annotated(rke_cp03=""), "rke-cp03 has no annotation"),
        (annotated(rke_cp02="start-4"), "different encryption configurations"),
        (Reply(items([node_object("rke-cp01")])), "rke-cp02 has no annotation"),
    ],
)
def test_a_missing_or_different_hash_annotation_fails(nodes, message):
    assert any(message in finding for finding in check_servers(nodes))


def test_one_hash_mismatch_is_one_finding():
    mismatch = status(hashmatch=None)
    nodes = annotated(rke_cp02="start-4")
    (finding,) = check_servers(nodes, rke_cp01=mismatch, rke_cp03=mismatch)
    assert "rke-cp02 `start-4`" in finding


ERRORS = [
    "Error: see server log for details: Internal error occurred: secret-encrypt error ID 82108",
    "Error: see server log for details: https://127.0.0.1:9345/x: 500 Internal Server Error",
    'Error: failed to get CA certs: Get "https://127.0.0.1:9345/cacerts": connection refused',
    "Error: see server log for details: not authorized",
    "Error: open /var/lib/rancher/rke2/server/token: permission denied",
]


@pytest.mark.parametrize("error", ERRORS)
def test_a_server_error_is_inconclusive(error):
    with pytest.raises(InconclusiveError, match="rke-cp02"):
        check_servers(
            rke_cp02=Reply(stderr=f'level=fatal msg="{error}"\n'.replace('"h', "h"), rc=1)
        )


@pytest.mark.parametrize(
    "reply", [Reply("{}"), Reply("Enabled"), Reply(""), Reply(silent="rke-cp02")]
)
def test_an_invalid_status_is_inconclusive(reply):
    with pytest.raises(InconclusiveError, match="rke-cp02"):
        check_servers(rke_cp02=reply)


def test_an_unreachable_api_is_inconclusive():
    with pytest.raises(InconclusiveError, match="rke-cp01"):
        check_servers(Reply(stderr="The connection was refused\n", rc=1))


def test_an_unreachable_server_does_not_hide_a_finding():
    assert check_servers(rke_cp01=Reply(silent="x"), rke_cp02=status(enable=False))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({}, ""),
        ({"rke_cp01": status(stage="reencrypt_finished")}, "it was `start, AES-CBC aescbckey`"),
        ({"rke_cp01": status(activekey="AES-CBC aescbckey-2026-11-30T13:28:03Z")}, "rke-cp01"),
        ({"nodes": annotated(rke_cp01="start-9")}, "changed since the snapshot"),
    ],
)
def test_a_rotation_since_the_snapshot(changes, message):
    findings = check_encryption_unchanged(
        query_status(world()), query_status(world(**changes)), wetopi()
    )
    assert bool(findings) is bool(message)
    assert message in "".join(findings)


def test_rotation_is_inconclusive_if_a_server_is_unreachable():
    with pytest.raises(InconclusiveError, match="gone"):
        check_encryption_unchanged(
            query_status(world()), query_status(world(rke_cp01=Reply(silent="gone"))), wetopi()
        )


def test_captured_text_and_json_statuses_agree():
    runs = [
        run for _, run in k3s.runs("encrypt", r"^secrets-encrypt status( -o json)?$") if not run.rc
    ]
    parsed = [parse_encryption_status(run.stdout) for run in runs]
    assert len(parsed) > 20
    assert {server_status.stage for server_status in parsed} == {
        "start",
        "prepare",
        "rotate",
        "reencrypt_finished",
    }
    assert parsed[0] == parsed[1]
    assert all(
        server_status.hashes_match is not bool(server_status.hash_error) for server_status in parsed
    )


def test_a_key_name_may_have_colons():
    name = "aescbckey-2026-11-30T13:28:03Z"
    parsed = parse_encryption_status(TEXT.replace("aescbckey", name))
    assert parsed.active == f"AES-CBC {name}"


@pytest.mark.thorough
@given(
    st.text(max_size=120) | st.builds(lambda a, b: TEXT[:a] + TEXT[b:], *[st.integers(0, 200)] * 2)
)
def test_any_text_is_read_or_refused(text):
    with suppress(ParseError):
        parse_encryption_status(text)


@pytest.mark.parametrize("keys", ["what\n", " * AES-CBC a\n * AES-CBC b\n", " * AES-CBC\n"])
def test_invalid_key_rows_are_parse_errors(keys):
    with pytest.raises(ParseError):
        parse_encryption_status(TEXT.replace(" *      AES-CBC   aescbckey\n", keys))


@pytest.mark.parametrize(
    ("registered", "unknown", "pending"),
    [
        (CPS[:1], (), ["rke-cp02", "rke-cp03"]),
        (CPS[:2], (), ["rke-cp03"]),
        (CPS[:1], (("rke-cp03", "unreachable"),), ["rke-cp02"]),
    ],
)
def test_only_a_server_that_certainly_has_not_joined_is_pending(registered, unknown, pending):
    nodes = Reply(items([node_object(name) for name in registered]))
    encryption = query_status(world(nodes, rke_cp02=Reply(""), rke_cp03=Reply("")))
    applied = AppliedServers(frozenset(CPS[:1]), unknown)
    remaining, names = exclude_pending_servers(encryption, applied)
    assert names == pending
    assert remaining.statuses.keys() == set(CPS) - set(pending)


def test_a_rejected_token_has_a_next_step():
    reply = Reply(stderr="Error: see server log for details: not authorized\n", rc=1)
    with pytest.raises(InconclusiveError, match="journalctl -u rke2-server"):
        check_servers(rke_cp02=reply)
