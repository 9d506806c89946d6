"""Static analysis of keepalived's check script against the runbook's design (phase B)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Network

_LOCALHOST_PATTERN = r"(?:127\.0\.0\.1|localhost)"
_VARIABLE_ASSIGNMENT = re.compile(
    r"^[ \t]*(?:(?:export|readonly|declare|local)[ \t]+(?:-\w+[ \t]+)?)?"
    r"(?P<name>[A-Za-z_]\w*)=(?P<quote>[\"']?)(?P<value>[^\"'`\s;]*)(?P=quote)[ \t]*$",
    re.MULTILINE,
)
_VARIABLE_REFERENCE = re.compile(r"\$(?:(?P<bare>[A-Za-z_]\w*)|\{(?P<braced>[A-Za-z_]\w*)\})")
_UNRESOLVED_EXPANSION = re.compile(r"\$[A-Za-z_0-9{(@*]|`")
_MAX_VALUE_LENGTH = 200
_MAX_SCRIPT_LENGTH = 64 * 1024


def find_check_script_defects(text: str, network: Network) -> tuple[list[str], bool]:
    """Return a phrase for each defect of the script, and whether that result is certain.

    It is certain only if every variable in the script could be resolved.
    """
    if len(text) > _MAX_SCRIPT_LENGTH:
        return ["is too long to be a check script"], False
    code = _normalize_script(text)
    return list(_list_defects(code, network)), not _UNRESOLVED_EXPANSION.search(code)


def _list_defects(code: str, network: Network) -> Iterator[str]:
    """Yield a phrase for each required probe that the script omits or runs insecurely."""
    if not re.search(rf"https://{_LOCALHOST_PATTERN}:{network.api_port}/readyz(?![\w/?])", code):
        yield f"does not probe https://127.0.0.1:{network.api_port}/readyz"
    options = ("--cacert", "--cert", "--key")
    if missing := [option for option in options if not re.search(rf"{option}[\s=]", code)]:
        yield f"probes without {', '.join(missing)}"
    if any(_is_insecure_curl(line) for line in code.splitlines()):
        yield "probes without verifying the certificate"
    port = network.supervisor_port
    if not re.search(rf"\b{_LOCALHOST_PATTERN}[\"', :/]+{port}\b", code):
        yield f"does not probe TCP {port} of the node itself"


def _is_insecure_curl(line: str) -> bool:
    """Return whether the line runs curl with `--insecure` or with `k` among its short options."""
    arguments = line.partition("curl")[2].split()
    return any(
        argument == "--insecure"
        or (argument[:1] == "-" and argument[1:].isalpha() and "k" in argument)
        for argument in arguments
    )


def _normalize_script(text: str) -> str:
    """Return the script with comments removed, lines joined and simple variables expanded."""
    joined = text.replace("\\\n", " ")
    code = "\n".join(line for line in joined.splitlines() if not line.lstrip().startswith("#"))
    values: dict[str, str] = {}
    for match in _VARIABLE_ASSIGNMENT.finditer(code):
        value = _expand_variables(match["value"], values)
        if len(value) <= _MAX_VALUE_LENGTH:
            values[match["name"]] = value
    return _expand_variables(code, values)


def _expand_variables(text: str, values: dict[str, str]) -> str:
    """Replace the known shell variables in the text, and leave the others unchanged."""
    return _VARIABLE_REFERENCE.sub(
        lambda name: values.get(name["bare"] or name["braced"], name[0]), text
    )
