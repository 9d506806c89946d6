"""Builds snapshots of a small cluster whose objects are stored as protobuf, as RKE2's are."""

import hashlib
import io
import zipfile
from datetime import UTC, datetime
from itertools import chain

from rke2_acceptance.components.backup.saved_token import parse_saved_token
from rke2_acceptance.components.backup.verify import verify_snapshot
from rke2_acceptance.lab.components.etcd import database, stored_objects
from rke2_acceptance.lab.components.etcd.database import encode_message
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed

PASSWORD = "invented:password-0123456789"
CANARY = b"CANARY-of-a-Secret"
UID = "bab0b3d1-0000-4000-8000-000000000001"
TAKEN_AT = datetime(2026, 3, 1, 12, tzinfo=UTC)
PKI = Pki(Seed(bytes(32), datetime.now(UTC)))
FILES = stored_objects.list_bootstrap_files(PKI)
SECRET_KEY = "/registry/secrets/shop/login"


def nest(*path):
    """Return a message that has the last argument at the path of the others."""
    *numbers, value = path
    for number in reversed(numbers):
        value = encode_message({number: value})
    return value


def build_object(name, fields=b""):
    metadata = nest(1, encode_message({1: name.encode(), 5: UID.encode()}))
    return b"k8s\0" + encode_message({1: nest(1, b"v1"), 2: metadata + fields})


SECRET = build_object("login", nest(2, 2, CANARY))


def build_bootstrap(password=PASSWORD, **files):
    """Return the key and the value of bootstrap data in which some files are replaced."""
    plaintext = stored_objects.format_bootstrap_data(FILES | files, TAKEN_AT)
    return stored_objects.encrypt_bootstrap_data(plaintext, password)


BOOTSTRAP_KEY, BOOTSTRAP_VALUE = build_bootstrap()
WRITES = [
    (BOOTSTRAP_KEY, BOOTSTRAP_VALUE),
    ("/registry/namespaces/kube-system", build_object("kube-system")),
    ("/registry/minions/one", build_object("one", nest(3, 7, 7, b"v1.34.3+rke2r1"))),
    (
        "/registry/leases/kube-node-lease/one",
        build_object("one", nest(2, 4, 1, int(TAKEN_AT.timestamp()))),
    ),
    (SECRET_KEY, stored_objects.encrypt_secret(SECRET)),
    *(
        (f"/registry/configmaps/shop/{number}", build_object(str(number), nest(2, 2, CANARY)))
        for number in range(70)
    ),
]


def build_snapshot(*writes, base=WRITES, min_pages=0, **buckets):
    """Return a snapshot after further writes of a key and a value, where None deletes the key."""
    history = enumerate(chain(base, writes), 2)
    records = [database.build_record(revision, *write) for revision, write in history]
    replaced = {name.encode(): entries for name, entries in buckets.items()}
    return database.write_snapshot(database.build_buckets(records, "3.6.4") | replaced, min_pages)


def overwrite(snapshot, offset, data):
    """Return the snapshot of a database that was damaged before its hash was computed."""
    body = bytearray(snapshot[:-32])
    body[offset : offset + len(data)] = data
    return bytes(body) + hashlib.sha256(body).digest()


def compress(*members, method=zipfile.ZIP_DEFLATED):
    """Return a ZIP archive that is written as a stream, like RKE2's."""

    class Stream(io.BytesIO):
        def seek(self, *_):
            raise OSError

    stream = Stream()
    with zipfile.ZipFile(stream, "w", method, compresslevel=1) as archive:
        for number, member in enumerate(members):
            archive.writestr(f"snapshot-{number}", member)
    return stream.getvalue()


def verify(content, token=PASSWORD):
    return verify_snapshot(lambda write: write(content), parse_saved_token(token))
