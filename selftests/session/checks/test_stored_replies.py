"""What a user's test reads from a host reaches no report unless it is harmless."""

import hashlib
from base64 import b64encode
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.transport import secret_commands

PASSWORD, OTHER_PASSWORD = "Tq7vLx2Kd9WmZ4pRb8", "Jc5nYw3Gh8UeB6sXf1"
CHECKS = """
pytestmark = pytest.mark.nodes("rke-cp01")

def test_passes(host):
    with host.sudo():
        assert "MODE=prod" in host.file("/opt/a.env").content_string

def test_fails(host):
    assert "MODE=test" in host.check_output("cat /opt/b.env")
"""


@pytest.mark.thorough
def test_neither_a_file_nor_a_generated_word_is_stored(folder):
    folder.write(CHECKS)
    files = {"a": f"MODE=prod\nPW={PASSWORD}\nWORDS=plum tree\n", "b": f"PW={OTHER_PASSWORD}\n"}
    faults = [
        {"file-on-host": {"host": "rke-cp01", "path": f"/opt/{name}.env", "text": text}}
        for name, text in files.items()
    ]
    result = folder.run("--lab", "--reports=reports", faults=faults)
    assert folder.verdicts == {"test_passes[rke-cp01]": "PASS", "test_fails[rke-cp01]": "FAIL"}
    paths = [folder.path / "junit.xml", *folder.path.glob("reports/lab/**/*.*")]
    stored = result.text + "".join(path.read_text(errors="replace") for path in paths)
    assert f"{len(files['a'])} bytes of a file" in stored
    assert "PW=[redacted]" in stored
    assert not [text for text in (PASSWORD, OTHER_PASSWORD, "plum tree") if text in stored]


def test_a_reply_with_too_many_generated_words_to_learn_is_not_stored(monkeypatch):
    learned = []
    monkeypatch.setattr(secret_commands, "register_secret", learned.append)
    output = b"\n".join(b64encode(hashlib.sha256(b"%d" % n).digest()) for n in range(500))
    result = CommandResult(
        HostCommand("a", "base64 /a", 1.0), 0, output, b"", datetime.now(UTC), 0.0
    )
    assert secret_commands.withhold_secret_output(result).stdout.size == len(output)
    assert len(learned) == 100
