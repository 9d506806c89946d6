"""What a user's test sends to a host or reads from it reaches no file, unless it is recorded."""

import pytest

PASSWORD, SERIAL = "Tq7vLx2Kd9WmZ4pRb8", "S4EVNX0R612345K"
SETTINGS = "MODE=prod\nWORDS=plum tree garden\n"
CHECKS = """
import warnings

pytestmark = pytest.mark.nodes("rke-cp01")

def test_passes(host, record):
    with host.sudo():
        assert "MODE=prod" in host.file("/opt/a.env").content_string
    record("serial", host.check_output("cat /opt/serial"))
    record("password", "plum-tree-garden")

def test_fails(host):
    key = host.check_output("cat /opt/key")
    print(key)
    warnings.warn(key)
    assert "MODE=test" in host.check_output("cat /opt/a.env")

def test_is_refused(host):
    host.check_output("cat /opt/%s", host.check_output("cat /opt/key"))

def test_is_skipped(host):
    pytest.skip(host.check_output("cat /opt/key"))

def test_finds_nothing(host):
    assert host.run("ls /opt/missing").stdout == ""
"""


@pytest.mark.thorough
def test_only_the_console_has_commands_output_and_long_values(folder):
    folder.write(CHECKS)
    files = {"a.env": SETTINGS, "key": PASSWORD, "serial": SERIAL}
    faults = [
        {"file-on-host": {"host": "rke-cp01", "path": f"/opt/{name}", "text": text}}
        for name, text in files.items()
    ]
    result = folder.run("--lab", "--reports=reports", "-vv", faults=faults)
    assert list(folder.verdicts.values()) == ["PASS", "FAIL", "UNKNOWN", "UNKNOWN", "PASS"]
    paths = [folder.path / "junit.xml", *folder.path.glob("reports/lab/**/*.*")]
    stored = "".join(path.read_text(errors="replace") for path in paths)
    assert f"[not kept: {len(SETTINGS)} bytes]" in stored
    assert "assert 'MODE=test' in <32 characters>" in stored
    assert SERIAL in stored
    assert not [text for text in (PASSWORD, "plum", "/opt/a.env") if text in stored]
    assert repr(SETTINGS.strip()) in result.text
    assert "cat /opt/a.env" in result.text
    assert "the fact 'password' looks like a secret" in " ".join(result.text.split())
