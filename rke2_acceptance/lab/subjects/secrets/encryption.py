"""`rke2 secrets-encrypt status` (captures: k3s-encrypt.out)."""

import json

from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.host import Encryption
from rke2_acceptance.lab.tools.call import Call, UsageError, split

_HASH = "rke2.io/encryption-config-hash"


async def status(call: Call, words: list[str]) -> int:
    """`status [-o json]`; everything but JSON prints the text form."""
    refuse = "Incorrect Usage: flag provided but not defined: {flag}"
    options = split(words, valued=("-o", "--output"), name="rke2", refuse=refuse)
    if options.rest != ["status"]:
        raise UsageError(f"No help topic for '{' '.join(options.rest)}'", 3)
    host, world = call.host, call.world
    if "supervisor" not in host.processes:
        return journal.fatal(
            call,
            'failed to get CA certs: Get "https://127.0.0.1:9345/cacerts": dial tcp '
            "127.0.0.1:9345: connect: connection refused",
        )
    if not world.api_ready(host):
        error = "secret-encrypt error ID 59737"
        journal.logrus(world, host, "error", f"{error}: runtime core not ready")
        return journal.fatal(call, f"see server log for details: Internal error occurred: {error}")
    known, problem = host.encryption, _disagreement(call)
    if options.get("-o", "--output") == "json":
        call.say(json.dumps(_document(known, problem), indent="\t"))
    else:
        call.write(_text(known, problem))
    return 0


def _disagreement(call: Call) -> str:
    """Only nodes with the annotation are compared: one without it is skipped."""
    first_with: dict[str, str] = {}
    for node in call.world.objects_of(call.host).each("Node"):
        if found := node["metadata"].get("annotations", {}).get(_HASH):
            first_with.setdefault(found, node["metadata"]["name"])
    names = list(first_with.values())
    return f"hash does not match between {names[0]} and {names[1]}" if names[1:] else ""


def _document(known: Encryption, problem: str) -> dict[str, object]:
    key = f"{known.kind} {known.key}"
    told = {"stage": known.stage, "activekey": key, "enable": known.enabled}
    told |= {"hasherror": problem} if problem else {"hashmatch": True}
    return told if known.enabled else told | {"activekey": "", "inactivekeys": [key]}


def _text(known: Encryption, problem: str) -> str:
    mark = " *" if known.enabled else "  "
    return (
        f"Encryption Status: {'Enabled' if known.enabled else 'Disabled'}\n"
        f"Current Rotation Stage: {known.stage}\n"
        f"Server Encryption Hashes: {problem or 'All hashes match'}\n"
        "\n"
        "Active  Key Type  Name\n"
        "------  --------  ----\n"
        f"{mark}      {known.kind}   {known.key}\n"
        "\n"
    )
