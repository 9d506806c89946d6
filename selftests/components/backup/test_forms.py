"""A snapshot or a token in another form is not simply called a bad one."""

import io
import tarfile
from base64 import encodebytes

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.backup import verify
from rke2_acceptance.components.backup.saved_token import read_saved_token
from selftests.components.backup import builder

SNAPSHOT = builder.build_snapshot()
TOKEN = f"K10{'a' * 64}::server:{builder.PASSWORD}"
ENCODED = encodebytes(f"{TOKEN}\n".encode()).decode()
FORMS = {
    "environment file": f"RKE2_TOKEN={TOKEN}",
    "assignment": f"# Saved in May.\nexport RKE2_TOKEN='{TOKEN}'",
    "YAML": f"---\nserver: https://example.com:9345\ntoken: {TOKEN}",
    "JSON": f'{{\n  "token": "{TOKEN}"\n}}',
    "Kubernetes Secret": f"kind: Secret\ndata:\n  token: {ENCODED}",
    "base64": ENCODED,
    "in quotes": f'"{TOKEN}"',
    "several lines": f"{TOKEN}\nSaved in May.",
}


@pytest.mark.parametrize("form", FORMS)
def test_a_wrapped_token_is_refused_and_not_repeated(form):
    (finding,) = builder.verify(SNAPSHOT, FORMS[form]).findings
    assert "more than the bare token" in finding.details[0]
    assert builder.PASSWORD not in finding


def test_a_password_that_only_resembles_another_form_works():
    password = FORMS["environment file"]
    snapshot = builder.build_snapshot(builder.build_bootstrap(password))
    assert not builder.verify(snapshot, password).findings


def test_a_file_of_sops_is_named(tmp_path):
    path = tmp_path / "token.yaml"
    path.write_text("token: ENC[AES256_GCM,data:AAAA,iv:AAAA,tag:AAAA,type:str]\nsops: {}\n")
    with pytest.raises(InconclusiveError, match="encrypted with SOPS"):
        read_saved_token(path)


@pytest.mark.parametrize("tar_format", [tarfile.GNU_FORMAT, tarfile.PAX_FORMAT])
@pytest.mark.parametrize(
    ("member", "text"),
    [
        ("etcd/", "a server's etcd directory"),
        (f"before-restore-{'x' * 100}", "saved before a restore"),
        ("other", "looks like a tar archive"),
    ],
)
def test_the_archives_of_a_restore_are_named(member, text, tar_format):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w", format=tar_format) as archive:
        info = tarfile.TarInfo(member)
        info.size = 2**20
        archive.addfile(info, io.BytesIO(bytes(info.size)))
    (finding,) = builder.verify(stream.getvalue()).findings
    assert text in finding.observed
    assert "Do not restore" not in finding.hint


def test_a_lack_of_memory_is_not_blamed_on_the_snapshot(monkeypatch):
    monkeypatch.setattr(verify, "Keyspace", lambda *_: bytes(2**62))
    (finding,) = builder.verify(SNAPSHOT).findings
    assert finding.level is Level.UNKNOWN
    assert "ran out of memory" in finding
