"""What Ansible and OpenSSH make of hosts.json with the files beside it: they are asked."""

from __future__ import annotations

import re
import shlex
from contextlib import suppress
from typing import TYPE_CHECKING

from rke2_acceptance.asking import fields
from rke2_acceptance.asking.answers import ran, understood
from rke2_acceptance.asking.host.files import typed
from rke2_acceptance.asking.requests import CONTROLLER, Answer, HostCommand, Output, Request
from rke2_acceptance.inventory.verdicts import Undecided

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.asking.question import Observer
    from rke2_acceptance.inventory.cluster import Cluster


def listing(cluster: Cluster) -> HostCommand:
    """`ansible-inventory`, if there are variables beside the file; they may hold passwords."""
    path, playbook = cluster.controller["hosts_json"], cluster.controller.get("ansible_playbook")
    program = typed(
        str(playbook.with_name("ansible-inventory") if playbook else "ansible-inventory")
    )
    beside = " || ".join(
        f"[ -e {typed(str(path.with_name(each)))} ]" for each in ("group_vars", "host_vars")
    )
    command = f"if {beside}; then {program} -i {typed(str(path))} --list; fi"
    limit = cluster.limits.connect + cluster.limits.command
    return HostCommand(CONTROLLER, command, limit, secret=True)


def variables(
    answers: Mapping[Request, Answer], cluster: Cluster
) -> dict[str, fields.JsonObject] | None:
    """Each host's as Ansible has them; None where the file stands alone.

    Raises:
        Undecided: Ansible does not tell.
    """
    output = ran(answers[listing(cluster)])
    if output.rc:
        raise Undecided(
            f"`ansible-inventory -i {cluster.controller['hosts_json']} --list` ended with rc "
            f"{output.rc}; run it by hand (a vault needs ANSIBLE_VAULT_PASSWORD_FILE)"
        )
    return understood(output, _hostvars, quote=False) if output.stdout else None


def _hostvars(text: str) -> dict[str, fields.JsonObject]:
    meta = fields.is_object(fields.is_object(fields.parsed(text), "it").get("_meta"), "_meta")
    return {
        host: {
            name: value.get("__ansible_unsafe", value) if isinstance(value, dict) else value
            for name, value in fields.is_object(own, "a host").items()
        }
        for host, own in fields.is_object(meta.get("hostvars"), "hostvars").items()
    }


def ssh_config(cluster: Cluster, *words: str) -> HostCommand:
    """`ssh -G` connects nowhere. Its arguments come on stdin: they are no evidence."""
    given = "\0".join(words).encode(errors="replace")
    return HostCommand(CONTROLLER, "xargs -0 ssh -G", cluster.limits.command, True, given)


def ways(observer: Observer, hosts: Mapping[str, tuple[str, str]]) -> dict[str, str]:
    """By host, the options that decide its way, ssh_config included; none without an ssh to ask.

    Args:
        observer: who asks.
        hosts: by name, Ansible's arguments for ssh and the address.
    """
    cluster, requests, found = observer.cluster, {}, {}
    for name, (arguments, address) in hosts.items():
        with suppress(ValueError):
            requests[name] = ssh_config(cluster, *shlex.split(arguments), "--", address)
    observer.asker.ask(list(requests.values()))
    for name, request in requests.items():
        if not (told := _settings(observer, request)):
            continue
        jump = told.get("proxyjump", "")
        if re.fullmatch(r"[^,]+", jump) and (hop := _hop(observer, jump, hosts[name][0])):
            told["proxyjump"] = hop
        if told.get("hostname") == hosts[name][1].lower():
            del told["hostname"]
        deciding = [key for key in ("hostname", "proxyjump", "proxycommand") if key in told]
        found[name] = shlex.join(f"-o{key}={told[key]}" for key in deciding)
    return found


def _hop(observer: Observer, jump: str, arguments: str) -> str:
    """It may be an alias, and leave user and port to ssh_config."""
    words = shlex.split(arguments)
    file = words[words.index("-F") :][:2] if "-F" in words else []
    told = _settings(observer, ssh_config(observer.cluster, *file, f"ssh://{jump}"))
    return f"{told.get('user')}@{told.get('hostname')}:{told.get('port')}" if told else ""


def _settings(observer: Observer, request: HostCommand) -> dict[str, str]:
    answer = observer.asker.ask([request])[request]
    if not isinstance(answer, Output) or answer.rc:
        return {}
    return dict(line.partition(" ")[::2] for line in answer.text.splitlines())
