"""A snapshot passes only if it can be restored, and each defect is named."""

import hashlib
import json
import struct
import zipfile
from base64 import b64encode
from datetime import UTC, datetime

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from hypothesis import given, settings
from hypothesis import strategies as st
from nacl.secret import SecretBox

from rke2_acceptance.components.backup.losses import LiveKey, compare_keys
from rke2_acceptance.components.backup.saved_token import (
    InvalidTokenError,
    parse_saved_token,
    read_saved_token,
)
from rke2_acceptance.components.backup.verify import Aspect, verify_snapshot
from rke2_acceptance.lab.components.etcd.database import PAGE_BYTES, build_meta_page
from rke2_acceptance.lab.components.etcd.stored_objects import (
    ENCRYPTED_PREFIX,
    ENCRYPTION_KEY,
    encrypt_bootstrap_data,
    encrypt_secret,
)
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed
from selftests.components.backup.builder import (
    BOOTSTRAP_KEY,
    BOOTSTRAP_VALUE,
    CANARY,
    FILES,
    PASSWORD,
    PKI,
    SECRET,
    SECRET_KEY,
    TAKEN_AT,
    UID,
    WRITES,
    build_bootstrap,
    build_snapshot,
    compress,
    nest,
    overwrite,
    verify,
)

GOOD = build_snapshot()
PAGES = len(GOOD) // PAGE_BYTES
BRANCH = next(
    number * PAGE_BYTES
    for number in range(PAGES)
    if GOOD.startswith(struct.pack("<QH", number, 1), number * PAGE_BYTES)
)
LEAF = BRANCH - PAGE_BYTES
CIPHERTEXT = encrypt_secret(SECRET).removeprefix(ENCRYPTED_PREFIX)
ROTATED_NAME = "aescbckey-2026-01-05T09:00:01Z"
EXPIRED_CA = Pki(Seed(bytes(32), datetime(2001, 1, 1, tzinfo=UTC))).client_ca
OLD_FORMAT = json.dumps({name: b64encode(content).decode() for name, content in FILES.items()})


def configure(provider, name, key=ENCRYPTION_KEY):
    """Return a write of bootstrap data whose only provider has this key."""
    keys = [{"name": name, "secret": b64encode(key).decode()}]
    rule = {"resources": ["secrets"], "providers": [{provider: {"keys": keys}}]}
    return build_bootstrap(EncryptionConfig=json.dumps({"resources": [rule]}).encode())


def store(provider, name, data=CIPHERTEXT):
    return SECRET_KEY, f"k8s:enc:{provider}:v1:{name}:".encode() + data


RESTORABLE = {
    "compressed": compress(GOOD),
    "one damaged meta page": overwrite(GOOD, 20, b"\xff"),
    "damage in an unused page": overwrite(build_snapshot(min_pages=40), 39 * PAGE_BYTES, b"junk"),
    "rotated key": build_snapshot(configure("aescbc", ROTATED_NAME), store("aescbc", ROTATED_NAME)),
    "secretbox": build_snapshot(
        configure("secretbox", "secretboxkey"),
        store("secretbox", "secretboxkey", SecretBox(ENCRYPTION_KEY).encrypt(SECRET)),
    ),
    "aesgcm": build_snapshot(
        configure("aesgcm", "own"),
        store(
            "aesgcm",
            "own",
            bytes(12) + AESGCM(ENCRYPTION_KEY).encrypt(bytes(12), SECRET, SECRET_KEY.encode()),
        ),
    ),
    "no encryption": build_snapshot(build_bootstrap(EncryptionConfig=b""), (SECRET_KEY, SECRET)),
    "deleted unreadable Secret": build_snapshot(store("aescbc", ROTATED_NAME), (SECRET_KEY, None)),
    "no timestamps": build_snapshot(encrypt_bootstrap_data(OLD_FORMAT.encode(), PASSWORD)),
    "unknown file": build_snapshot(build_bootstrap(AddedLater=b"x")),
    "second bootstrap key": build_snapshot(build_bootstrap("another")),
    "key of the empty token": build_snapshot(build_bootstrap(""), (BOOTSTRAP_KEY, None)),
    "chain": build_snapshot(
        build_bootstrap(ServerCA=FILES["ServerCA"] + PKI.foreign_ca.certificate)
    ),
}
FAILURES = {
    "is empty": b"",
    "XML or HTML": b"<Error><Code>AccessDenied</Code></Error>",
    "file is truncated": GOOD[:-PAGE_BYTES],
    "without a hash": GOOD[:-32],
    "have been added": GOOD + b"\n",
    "does not match its content": GOOD[:-32] + bytes(32),
    "archive is truncated": compress(GOOD)[:-30],
    "2 members": compress(GOOD, GOOD),
    "too large for one member": compress(*[b""] * 5000, method=zipfile.ZIP_STORED),
    "RKE2 cannot read": compress(GOOD, method=zipfile.ZIP_BZIP2),
    "inside an archive": compress(compress(GOOD)),
    "only zeros": overwrite(GOOD, LEAF, bytes(PAGE_BYTES)),
    "referenced twice": overwrite(GOOD, BRANCH + 24, struct.pack("<Q", BRANCH // PAGE_BYTES)),
    "not a data page": overwrite(GOOD, BRANCH + 24, struct.pack("<Q", PAGES)),
    "invalid element": overwrite(GOOD, LEAF + 10, b"\1"),
    "parent's key": overwrite(GOOD, LEAF + 10, b"\0"),
    "out of order": build_snapshot(meta=[(b"same", b""), (b"same", b"")]),
    "is invalid": build_snapshot(members=[(b"8e9e05c52164694d", b"{")]),
    "no Kubernetes objects": build_snapshot(base=WRITES[:1]),
    "CORRUPT alarm": build_snapshot(alarm=[(nest(1, 7) + nest(2, 2), b"")]),
    "no bootstrap data": build_snapshot((BOOTSTRAP_KEY, b"")),
    "token does not open": build_snapshot(build_bootstrap("rotated"), (BOOTSTRAP_KEY, None)),
    "data is corrupt": build_snapshot((BOOTSTRAP_KEY, BOOTSTRAP_VALUE[:-8])),
    "match its private key": build_snapshot(build_bootstrap(ETCDPeerCAKey=PKI.foreign_ca.key)),
    "lacks tls/service.key": build_snapshot(build_bootstrap(ServiceKey=b"")),
    "not a certificate": build_snapshot(build_bootstrap(ClientCA=b"x")),
    "expired on 2010": build_snapshot(build_bootstrap(ClientCA=EXPIRED_CA.certificate)),
    "lacks the encryption key": build_snapshot(store("aescbc", ROTATED_NAME)),
    "does not fit": build_snapshot(configure("aescbc", "aescbckey", bytes(32))),
    "or the value is damaged": build_snapshot((SECRET_KEY, encrypt_secret(SECRET[:-1]))),
    "no `identity`": build_snapshot(configure("aescbc", "aescbckey"), (SECRET_KEY, SECRET)),
    "1 object cannot": build_snapshot(("/registry/configmaps/a/b", ENCRYPTED_PREFIX + bytes(32))),
}
UNKNOWNS = {
    "in a KMS": build_snapshot((SECRET_KEY, b"k8s:enc:kms:v2:vault:data")),
    "RKE2 does not manage": build_snapshot(store("aescbc", "key1")),
    "in an unknown format": build_snapshot((BOOTSTRAP_KEY, b"sha256:" + BOOTSTRAP_VALUE)),
    "decrypts, but": build_snapshot(encrypt_bootstrap_data(b"[]", PASSWORD)),
    "format version 3": overwrite(GOOD, 0, build_meta_page(0, PAGES - 1, PAGES, version=3)),
}


def test_a_snapshot_is_described():
    plan = b'{"metadata": {"name": "servers"}, "spec": {"version": "v1.35.0+rke2r1"}}'
    content = build_snapshot(
        ("/registry/upgrade.cattle.io/plans/system-upgrade/servers", plan),
        ("/registry/configmaps/shop/0", None),
    )
    verification = verify(compress(content))
    contents = verification.contents
    assert verification.digest.sha256 == hashlib.sha256(content).hexdigest()
    assert verification.bootstrap_files["tls/server-ca.crt"].timestamp == TAKEN_AT
    assert (contents.taken_at, contents.kube_system_uid) == (TAKEN_AT, UID)
    assert (contents.etcd_version, contents.revision) == ("3.6", len(WRITES) + 3)
    assert contents.nodes == {"one": "v1.34.3+rke2r1"}
    assert contents.objects["configmaps"] == 69
    assert contents.objects["plans.upgrade.cattle.io"] == 1
    assert [plan.spec.version for plan in contents.plans] == ["v1.35.0+rke2r1"]


@pytest.mark.parametrize("name", RESTORABLE)
def test_a_restorable_snapshot_passes_every_aspect(name):
    assert verify(RESTORABLE[name]).results == {aspect: [] for aspect in Aspect}


@pytest.mark.parametrize("message", FAILURES | UNKNOWNS)
def test_each_defect_gives_one_finding_with_its_cause(message):
    (finding,) = verify((FAILURES | UNKNOWNS)[message]).findings
    assert message in finding
    assert finding.level == ("FAIL" if message in FAILURES else "UNKNOWN")


def test_a_token_that_names_another_ca_only_warns():
    authority = hashlib.sha256(FILES["ServerCA"]).hexdigest()
    assert not verify(GOOD, f"K10{authority}::server:{PASSWORD}").findings
    (finding,) = verify(GOOD, f"K10{'0' * 64}::server:{PASSWORD}").findings
    assert finding.level == "WARN"


@pytest.mark.parametrize("start", [b"", GOOD], ids=["nothing", "a snapshot"])
def test_an_endless_stream_is_refused(start):
    def stream(write):
        write(start)
        for _ in range(100):
            write(bytes(2**20))
        pytest.fail("it is still being read")

    (finding,) = verify_snapshot(stream, parse_saved_token(PASSWORD)).findings
    assert (finding.code, finding.level) == (Aspect.FILE, "FAIL")


@pytest.mark.thorough
@settings(max_examples=150)
@given(st.integers(0, PAGES - 1), st.integers(0, 900), st.binary(min_size=1, max_size=9))
def test_a_damaged_database_is_refused_or_keeps_all_its_keys(page, offset, data):
    verification = verify(overwrite(GOOD, page * PAGE_BYTES + offset, data))
    assert CANARY.decode() not in "".join(verification.findings)
    # Damage to a name can turn it into that of another key.
    assert verification.findings or len(verification.contents.keys) >= len(WRITES) - 1


@pytest.mark.thorough
@settings(max_examples=150)
@given(st.integers(-110, 60), st.integers(1, 255))
def test_a_damaged_archive_is_refused_or_has_the_same_content(offset, mask):
    archive = bytearray(RESTORABLE["compressed"])
    archive[offset] ^= mask
    verification = verify(bytes(archive))
    assert verification.findings or verification.digest.sha256 == hashlib.sha256(GOOD).hexdigest()


@pytest.mark.thorough
@settings(max_examples=60)
@given(st.sampled_from(WRITES[:5]), st.integers(0, 40), st.binary(max_size=30))
def test_any_stored_value_gives_a_result(write, kept, data):
    key, value = write
    verification = verify(build_snapshot((key, value[:kept] + data)))
    assert verification.contents
    assert verification.findings or key not in {BOOTSTRAP_KEY, SECRET_KEY}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("prefix", ["", f"K10{'a' * 64}::server:", "K10::server:", "K10user:"])
def test_a_token_is_read_as_people_save_it(tmp_path, prefix, encoding):
    path = tmp_path / "token"
    path.write_text(f" {prefix}{PASSWORD}\r\n", encoding)
    token = read_saved_token(path)
    assert token.password == PASSWORD
    assert PASSWORD not in repr(token)


@pytest.mark.parametrize("text", ["", "qrstuv.0123456789qrstuv", "K10abc::a:b", "K10::a:", "K10a"])
def test_a_token_that_rke2_refuses_is_refused(text):
    with pytest.raises(InvalidTokenError):
        parse_saved_token(text)


def test_losses_count_objects_and_name_volumes():
    saved = [
        "pods/a/same",
        "pods/a/changed",
        "minions/gone",
        "persistentvolumes/again",
        "events/a/b",
    ]
    live = {
        "pods/a/same": (1, 5),
        "pods/a/changed": (1, 9),
        "persistentvolumes/again": (8, 8),
        "services/specs/a/new": (7, 7),
        "leases/a/new": (7, 7),
        "k3s.cattle.io/etcdsnapshotfiles/local-new": (7, 7),
    }
    losses = compare_keys(
        {f"/registry/{name}": 5 for name in saved} | {BOOTSTRAP_KEY: 2},
        {f"/registry/{name}": LiveKey(b"", *revisions) for name, revisions in live.items()},
    )
    assert losses.created == {"persistentvolumes": ["again"], "services": ["a/new"]}
    assert losses.changed == {"pods": ["a/changed"]}
    assert losses.deleted == {"nodes": ["gone"], "persistentvolumes": ["again"]}
    assert "Volumes created since the snapshot: again." in losses.describe()
