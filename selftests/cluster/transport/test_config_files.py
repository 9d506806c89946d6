"""Settings that a bare CR hides from ssh are reported instead of being ignored."""

import pytest

from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.ssh.config import SshConfig


@pytest.mark.parametrize("entry", ["hosts", "config"])
@pytest.mark.parametrize(
    "content",
    [
        b"Host web\rUser ops\r",
        b"# comment\rHost w*\rUser ops\r",
        b"Host web\n# comment\rUser ops\n",
    ],
)
def test_a_hidden_setting_is_an_error_that_names_its_file(tmp_path, entry, content):
    (tmp_path / "hosts").write_bytes(content)
    (tmp_path / "config").write_text(f"Include {tmp_path}/hosts\n")
    with pytest.raises(TransportError, match="hosts has lines that end with a bare"):
        SshConfig(tmp_path / entry, 30).resolve("ops@web")


@pytest.mark.external
def test_crlf_and_hidden_settings_of_another_host_are_accepted(tmp_path):
    path = tmp_path / "config"
    path.write_bytes(b"Host web\r\nUser ops\r\nHost other\rUser nobody\r")
    assert SshConfig(path, 30).resolve("web")[-1].user == "ops"
