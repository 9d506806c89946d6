"""Formats the commands with which an operator corrects an inventory file."""

import json
import re
import shlex
from pathlib import Path

from rke2_acceptance.common.workstation.yaml_loader import YAML_ERRORS, load_yaml


def format_machine_id_removal(path: Path, name: str) -> str:
    """Return the command that removes a node's `machine_id` from a drafted inventory."""
    script = f"/- name: {name}$/,/machine_id:/{{/machine_id:/d;}}"
    return shlex.join(["sed", "-i.bak", script, str(path)])


def format_node_renaming(path: Path, old_name: str, new_name: str) -> str:
    """Return the command that gives a node's entry to the machine that has taken its address."""
    script = f"s/(- [{{]?name: ){old_name}(,|$)/\\1{new_name}\\2/"
    return shlex.join(["sed", "-i.bak", "-E", script, str(path)])


def format_server_addition(path: Path, name: str, address: str) -> str:
    """Return the command that adds a server, or "" if the file's layout does not allow one.

    The server logs in like the last one in the file. Its entry goes above the last node's, because
    the first server is the default for several settings.
    """
    try:
        text = path.read_text("utf-8")
        nodes = load_yaml(text)["nodes"]
        login = [node for node in nodes if node["role"] == "server"][-1].get("ssh")
        start = f"- [{{]?name: {nodes[-1]['name']}(,|$)"
        (indentation,) = [match[1] for match in re.finditer(f"(?m)^( *){start}", text)]
    except (OSError, re.error, *YAML_ERRORS):
        return ""
    entry = f"name: {name}, role: server, address: {json.dumps(address)}"
    if isinstance(login, str):
        login = {"user": login.partition("@")[0]} if "@" in login else {"alias": login}
    if isinstance(login, dict):
        # An alias supplies the user and the jump hosts, but its own address is another server's.
        own_address = {"address": address} if login.keys() & {"alias", "address"} else {}
        entry += f", ssh: {json.dumps(login | own_address, default=str)}"
    # A backslash keeps each space of the indentation, also where a terminal would collapse them.
    line = "\\ " * len(indentation) + f"- {{{entry}}}".replace("\\", "\\\\")
    return shlex.join(["sed", "-i.bak", "-E", "-e", f"/^ *{start}/i\\", "-e", line, str(path)])
