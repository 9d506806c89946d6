"""Registers the passwords in a node's files, so that they are redacted if its logs quote them."""

import base64
import re
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Final

from rke2_acceptance.cluster.queries.commands import RKE2_CONFIG
from rke2_acceptance.cluster.queries.secrets import (
    find_proxy_logins,
    is_proxy_variable,
    register_logins,
    register_password,
    register_secret,
    without_traceback,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.setting_keys import is_credential
from rke2_acceptance.components.nodes.yaml_file import parse_yaml_file

REGISTRIES_PATH: Final = f"{RKE2_CONFIG}/registries.yaml"
_KEY_AND_VALUE: Final = re.compile(r"""[\s"'-]*+([\w-]++)["']?[ \t]*+[:=](?!//)(.*)""")
_TEMPLATE_ACTION: Final = re.compile(rb"\{\{[^{}\n]*+\}\}")
_KEY_PREFIX: Final = re.compile(rb"\A[^=]*\.(?=[^=.]*+=)")
"""The tables in front of a dotted key, as in `auth.password = …`."""
_EMPTY_SETTING: Final = re.compile(rb"""[^=]*+=[\s"']*+""")


def register_variable_passwords(variables: Mapping[str, str]) -> None:
    """Register the passwords in the URLs among a unit's variables, such as `HTTPS_PROXY`."""
    for name, value in variables.items():
        if is_proxy_variable(name):
            for user, password in find_proxy_logins(value):
                register_password(password, user)
        elif "://" in value or name.lower().endswith("_endpoint"):
            register_logins(value)


# Many checks ask for the settings, and most nodes have the same file.
@lru_cache(maxsize=1024)
@without_traceback
def register_registry_passwords(file: PrivateFile) -> None:
    """Register the credentials in registries.yaml, even if it is not valid."""
    try:
        document = parse_yaml_file(file)
    except InconclusiveError:
        register_passwords_by_line(file)
        return
    for mapping in document.walk():
        if password := mapping.get_text("password"):
            register_password(password, mapping.get_text("username"))
        if token := mapping.get_text("identity_token"):
            register_secret(token)
        if login := mapping.get_text("auth"):
            _register_basic_login(login)
        for key, endpoints in mapping.entries:
            for url in endpoints if key == "endpoint" and isinstance(endpoints, list) else ():
                if isinstance(url, str):
                    register_logins(url)


def register_passwords_by_line(file: PrivateFile) -> None:
    """Register what looks like a password in a file that cannot be parsed.

    An unquoted password is often the reason, and RKE2's error then quotes a piece of it.
    """
    user = ""
    for line in file.data.decode(errors="replace").splitlines():
        entry = _KEY_AND_VALUE.match(line)
        key = entry[1] if entry else ""
        value = (entry[2] if entry else line).strip(" \t\"'")
        register_logins(value)
        if key.lower() == "authorization":
            _register_basic_login(value.strip("[]\"' ").rpartition(" ")[2])
        elif key == "username":
            user = value
        elif key == "auth":
            _register_basic_login(value)
        elif key.endswith("token"):
            register_secret(value.removeprefix("*"))
        elif is_credential(key) and key != "datastore-endpoint":
            register_password(value, user)


@without_traceback
def register_template_passwords(file: PrivateFile) -> None:
    """Register the credentials that are written out in a template of containerd's configuration."""
    # A value that RKE2 fills in has only the name of a variable.
    lines = _TEMPLATE_ACTION.sub(b"", file.data).splitlines()
    # An inline table has several settings in one line.
    lines += [part for line in lines if b"{" in line for part in re.split(rb"[{},]", line)]
    lines += [_KEY_PREFIX.sub(b"", line) for line in lines if _KEY_PREFIX.match(line)]
    written_out = [line for line in lines if not _EMPTY_SETTING.fullmatch(line)]
    register_passwords_by_line(PrivateFile(file.path, b"\n".join(written_out)))


def _register_basic_login(encoded: str) -> None:
    """Register the base64 of `user:password`, and the password in it."""
    register_secret(encoded)
    with suppress(ValueError):
        user, _, password = base64.b64decode(encoded).decode().partition(":")
        if password:
            register_password(password, user)
