"""Searches the suite's reports and output for the secret values that the lab planted."""

import base64
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from machines import ceph_secret, cluster, dirs, tofu, topology, workstation
from machines.container import Container

_ENCRYPTION_KEY_PATTERN: Final = re.compile(r'"secret": *"([^"]+)"')


def collect_planted_secrets() -> dict[str, str]:
    """Return the secret values of the running lab, keyed by their descriptions.

    Raises:
        LabError: The lab is not up.
    """
    configuration = Container(topology.CONTROL_PLANES[0]).read_file(cluster.ENCRYPTION_CONFIG_PATH)
    keys = {
        f"encryption key {number}": key
        for number, key in enumerate(_ENCRYPTION_KEY_PATTERN.findall(configuration))
    }
    return {
        "the join token": (dirs.get_state_dir() / workstation.NODE_TOKEN_PATH).read_text().strip(),
        "the hypervisor's password": tofu.HYPERVISOR_PASSWORD,
        "the Ceph user's key": ceph_secret.CEPH_USER_KEY,
        **keys,
    }


def check_no_secrets_leaked(folder: Path, secret_values: Mapping[str, str]) -> list[str]:
    """Return a message for each secret that appears in a file, in plain text or in base64.

    Args:
        folder: The directory with the reports and pytest's output.
        secret_values: The secret values, keyed by their descriptions.
    """
    patterns = {
        text: description
        for description, value in secret_values.items()
        for text in (value.encode(), base64.b64encode(value.encode()).rstrip(b"="))
    }
    return [
        f"{description} is in {path}"
        for path in sorted(folder.rglob("*"))
        if path.is_file()
        for text, description in patterns.items()
        if text in path.read_bytes()
    ]
