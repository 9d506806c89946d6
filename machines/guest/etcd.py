"""This node's etcd member: its configuration, joining as a learner, promotion."""

from __future__ import annotations

import http.client
import json
import secrets
import subprocess
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from . import journal, supervisor
from .paths import DATA, ETCD, PROGRAMS, TLS

if TYPE_CHECKING:
    from pathlib import Path

_LOCAL_ENDPOINT: Final = "https://127.0.0.1:2379"
_RETRY_INTERVAL_SECONDS: Final = 0.5


@dataclass(frozen=True, slots=True)
class Member:
    """This node's etcd member. `name` is `<node>-<8 hex digits>` and is kept in `db/etcd/name`."""

    name: str
    address: str

    @property
    def peer_url(self) -> str:
        """Return the URL at which the other members reach this one."""
        return f"https://{self.address}:2380"


class EtcdError(RuntimeError):
    """etcdctl failed. The message is the last line of its stderr."""


class DuplicateNameError(Exception):
    """The cluster that this node wants to join already has a member for it."""


def run_etcdctl_json(*arguments: str, endpoints: str = _LOCAL_ENDPOINT) -> dict[str, Any]:
    """Run etcdctl with the node's client certificate and return its decoded JSON output.

    Raises:
        EtcdError: etcdctl exited with a non-zero status.
    """
    text = _run_etcdctl("--command-timeout=2s", *arguments, "-w", "json", endpoints=endpoints)
    response: dict[str, Any] = json.loads(text)
    return response


def save_snapshot(path: Path) -> None:
    """Save a snapshot of the local member to `path`.

    Raises:
        EtcdError: The snapshot could not be saved.
    """
    _run_etcdctl("snapshot", "save", str(path))


def _run_etcdctl(*arguments: str, endpoints: str = _LOCAL_ENDPOINT) -> str:
    """Run `etcdctl` over TLS and return its output, or raise `EtcdError` if it fails."""
    tls = TLS / "etcd"
    result = subprocess.run(
        [
            str(PROGRAMS / "etcdctl"),
            f"--endpoints={endpoints}",
            f"--cacert={tls}/server-ca.crt",
            f"--cert={tls}/client.crt",
            f"--key={tls}/client.key",
            *arguments,
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode != 0:
        stderr_lines = result.stderr.strip().splitlines()
        raise EtcdError(stderr_lines[-1].removeprefix("Error: ") if stderr_lines else "no text")
    return result.stdout


def list_members() -> list[dict[str, Any]]:
    """Return the etcd member list as the local member sees it."""
    members: list[dict[str, Any]] = run_etcdctl_json("member", "list")["members"]
    return members


def prepare_member(node: str, address: str, *, server: str | None, token: str) -> Member:
    """Write the member's configuration, after adding it to the cluster if it is new.

    If `server` is None, the first start creates a cluster of one. Otherwise this waits for `server`
    without a timeout, as RKE2 does.

    Raises:
        DuplicateNameError: The cluster already has another member for this node.
    """
    name_file = ETCD / "name"
    if name_file.exists():
        member = Member(name_file.read_text().strip(), address)
        _write_member_config(
            member, cluster_state="existing", initial_cluster=f"{member.name}={member.peer_url}"
        )
        return member
    member = generate_member(node, address)
    others = [] if server is None else _join_as_learner(member, node, server, token)
    initial = ",".join([*others, f"{member.name}={member.peer_url}"])
    _write_member_config(
        member, cluster_state="existing" if others else "new", initial_cluster=initial
    )
    name_file.write_text(member.name)
    return member


def generate_member(node: str, address: str) -> Member:
    """Return a member for this node with a new random name."""
    return Member(f"{node}-{secrets.token_hex(4)}", address)


def configure_for_reset(member: Member) -> None:
    """Configure the member that a cluster reset starts, and keep its new name."""
    _write_member_config(
        member,
        cluster_state="existing",
        initial_cluster=f"{member.name}={member.peer_url}",
        resetting=True,
    )
    (ETCD / "name").write_text(member.name)


def promote_to_voter(member: Member, *, server: str | None, token: str) -> None:
    """Wait until the local member is a voter, promoting it once it has caught up.

    A learner does not serve the member list, so the list comes from the supervisor at `server`.
    """
    while True:
        try:
            members = list_members() if server is None else _list_members_via_voter(server, token)
            local = next(entry for entry in members if entry.get("name") == member.name)
            if not local.get("isLearner"):
                return
            voters = [entry for entry in members if not entry.get("isLearner")]
            run_etcdctl_json(
                "member", "promote", f"{local['ID']:x}", endpoints=_format_client_urls(voters)
            )
            journal.info(f"Promoted etcd member {member.name}")
        except StopIteration:
            journal.info(f"Waiting for etcd member {member.name} to publish its name")
        except (OSError, http.client.HTTPException, RuntimeError) as error:
            journal.info(f"Failed to test etcd connection: {error}")
        time.sleep(_RETRY_INTERVAL_SECONDS)


def _list_members_via_voter(server: str, token: str) -> list[dict[str, Any]]:
    """Return the member list from the local member or, if that fails, from `server`."""
    try:
        return list_members()
    except EtcdError:
        return supervisor.fetch_etcd_members(server, token)


def _format_client_urls(members: list[dict[str, Any]]) -> str:
    """Return the client URLs of all the etcd members, separated by commas."""
    return ",".join(url for entry in members for url in entry.get("clientURLs", []))


def _join_as_learner(member: Member, node: str, server: str, token: str) -> list[str]:
    """Add the member to the cluster as a learner and return `name=URL` for each other member."""
    while True:
        try:
            existing = supervisor.fetch_etcd_members(server, token)
            if any(entry.get("name", "").rpartition("-")[0] == node for entry in existing):
                raise DuplicateNameError
            # A nameless member at this address was added earlier by this node but never started.
            if not any(member.peer_url in entry["peerURLs"] for entry in existing):
                run_etcdctl_json(
                    "member",
                    "add",
                    member.name,
                    "--learner",
                    f"--peer-urls={member.peer_url}",
                    endpoints=_format_client_urls(existing),
                )
        except (OSError, http.client.HTTPException, RuntimeError) as error:
            journal.info(f"Waiting to retrieve etcd members from {server}: {error}")
            time.sleep(4 * _RETRY_INTERVAL_SECONDS)
        else:
            journal.info(f"Adding member {member.name} to etcd cluster {server}")
            return [
                f"{entry['name']}={entry['peerURLs'][0]}"
                for entry in existing
                if member.peer_url not in entry["peerURLs"]
            ]


def _write_member_config(
    member: Member, *, cluster_state: str, initial_cluster: str, resetting: bool = False
) -> None:
    """Write the configuration file that this node's etcd member starts with."""
    tls = TLS / "etcd"
    loopback = "127.0.0.1"
    client_urls = f"https://{loopback}:2379,https://{member.address}:2379"
    peer_urls = f"https://{loopback}:2380,{member.peer_url}"
    values = {
        "name": member.name,
        "data-dir": str(ETCD),
        "listen-client-urls": client_urls,
        # As in RKE2, this leaves only gRPC on the port of the clients.
        "listen-client-http-urls": f"https://{loopback}:2382",
        "advertise-client-urls": f"https://{member.address}:2379",
        "listen-peer-urls": peer_urls,
        "initial-advertise-peer-urls": member.peer_url,
        "listen-metrics-urls": f"http://{loopback}:2381",
        "initial-cluster": initial_cluster,
        "initial-cluster-state": cluster_state,
        "client-transport-security": {
            "cert-file": f"{tls}/server-client.crt",
            "key-file": f"{tls}/server-client.key",
            "client-cert-auth": True,
            "trusted-ca-file": f"{tls}/server-ca.crt",
        },
        "peer-transport-security": {
            "cert-file": f"{tls}/peer-server-client.crt",
            "key-file": f"{tls}/peer-server-client.key",
            "client-cert-auth": True,
            "trusted-ca-file": f"{tls}/peer-ca.crt",
        },
        "heartbeat-interval": 500,
        "election-timeout": 5000,
        "logger": "zap",
        "log-outputs": ["stderr"],
    }
    if resetting:
        values |= {
            "force-new-cluster": True,
            "listen-peer-urls": f"https://{loopback}:2380",
            "heartbeat-interval": 100,
            "election-timeout": 1000,
        }
    ETCD.mkdir(parents=True, exist_ok=True)
    for directory in (DATA / "server/db", ETCD):
        directory.chmod(0o700)
    # JSON is YAML; etcd reads its --config-file as YAML.
    config = ETCD / "config"
    config.write_text(json.dumps(values, indent=2) + "\n")
    config.chmod(0o600)
