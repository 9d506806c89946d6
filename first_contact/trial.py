"""The steps of a trial: preflight, installation, health, a backup, an upgrade and a restore."""

import os
import re
import shlex
import subprocess
import sys
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import yaml

from first_contact.host import DATA_DIR, KUBECONFIG, KUBECTL, Host, StepError

_SUITE: Final = str(Path(sys.executable).with_name("rke2-acceptance"))
_IGNORED_VARIABLES: Final = ("RKE2_", "KUBECONFIG", "PYTEST_")
_INVENTORY: Final = "--inventory=cluster.yaml"
_TOKEN: Final = "--token-file=token"
_CANARY: Final = "configmap first-contact --namespace=default"
_ACTION_PATTERN: Final = re.compile(r"(?m)^ *(?:run)? +(bash \S.*)$")
_KEY_PATTERN: Final = re.compile(rb"client-key-data: *(\S+)")
_MAX_ACTIONS: Final = 20


@dataclass(slots=True)
class Trial:
    """One run of the script.

    Attributes:
        install_command: The shell command that installs `$INSTALL_RKE2_VERSION` on the host.
        reports: The directory that is kept, and may be uploaded.
        private: The working directory, for the token, the kubeconfig and the snapshots.
        waivers: The codes of the health findings that only warn.
        secrets: The values that no report may contain.
    """

    host: Host
    install_command: str
    old_version: str
    new_version: str
    reports: Path
    private: Path
    waivers: list[str] = field(default_factory=list)
    secrets: list[bytes] = field(default_factory=list)

    def run(self) -> None:
        """Run every step, and stop at the first one that fails."""
        self.host.require_other_machine()
        self.host.require_no_kubernetes()
        server = f"--server={self.host.alias}"
        self.run_suite("preflight", "preflight", server, f"--to={self.old_version}")
        self.create_cluster()
        self.write_inventory()
        self.run_read_only_checks()
        self.upgrade()
        self.restore()

    def create_cluster(self) -> None:
        """Install and start the old version, and fetch the cluster's token."""
        self.install(self.old_version)
        self.host.require_no_join_settings()
        self.log("Starting RKE2, and waiting for its charts.")
        self.host.run("systemctl enable --now --no-block rke2-server")
        try:
            self.host.wait_until_ready()
        except StepError:
            self.read_secrets()
            # Health reads the host's logs, and names the likely cause.
            self.run_suite("failed-start", "health", f"--ssh={self.host.alias}")
            raise
        self.host.require_own_cluster()
        self.read_secrets()

    def read_secrets(self) -> None:
        """Fetch what no report may contain. A start that has failed may not have created it."""
        read = "[ ! -e {0} ] || cat {0}".format
        token = self.host.run(read(f"{DATA_DIR}/server/token"))
        keys = _KEY_PATTERN.findall(self.host.run(read(KUBECONFIG)))
        self.secrets += filter(None, [token.strip().rpartition(b":")[2], *keys])
        (self.private / "token").write_bytes(token)

    def write_inventory(self) -> None:
        """Have the suite discover the cluster and write its inventory, and add the waivers."""
        path = self.private / "cluster.yaml"
        self.run_suite("cluster", "init", f"--ssh={self.host.alias}", path.name)
        inventory = yaml.safe_load(path.read_text("utf-8"))
        expiry = datetime.now(UTC).date() + timedelta(days=2)
        waiver = {"object": "*", "who": "first-contact", "until": expiry.isoformat()}
        inventory["health"] = {"accept": [{"check": code, **waiver} for code in self.waivers]}
        path.write_text(yaml.safe_dump(inventory), "utf-8")
        self.log(path.read_text("utf-8"))

    def run_read_only_checks(self) -> None:
        """Run health in both ways and verify a snapshot, even if one of the three fails."""
        kubeconfig = self.host.run(f"cat {KUBECONFIG}")
        snapshot = self.take_snapshot("first")
        failures = []
        with self.host.forward_api() as port:
            kubeconfig = re.sub(rb"https://\S+", b"https://127.0.0.1:%d" % port, kubeconfig)
            (self.private / "kubeconfig").write_bytes(kubeconfig)
            checks = (
                ("health",),
                ("health", "--kubeconfig=kubeconfig"),
                ("backup", "verify", snapshot, _TOKEN),
            )
            for arguments in checks:
                try:
                    self.run_step(*arguments)
                except StepError as error:
                    failures.append(str(error))
        if failures:
            raise StepError("; ".join(failures))

    def upgrade(self) -> None:
        """Upgrade the server to the new version, as far as the gates allow."""
        copy = f"--snapshot-copy={self.take_snapshot('pre-upgrade')}"
        outage = "--accept=next.outage: the cluster is a throwaway with one server"
        self.log("The trial accepts before.known-release, so that it can try the newest release.")
        unknown = "--accept=before.known-release: the trial is meant to try the newest release"
        target = f"--to={self.new_version}"
        self.run_step("upgrade", "before", target, copy, outage, unknown, _TOKEN)
        node = self.host.read_lines(f"{KUBECTL} get nodes -o name")[0].removeprefix("node/")
        self.run_step("upgrade", "next", node)
        # An RPM restarts RKE2 by itself, so the installation is a disruption too.
        self.host.require_own_cluster()
        self.install(self.new_version)
        self.host.require_no_join_settings()
        self.host.require_own_cluster()
        self.host.run("systemctl restart --no-block rke2-server")
        self.run_step("upgrade", "node", node)
        self.take_snapshot("post-upgrade")
        self.run_step("upgrade", "after")

    def restore(self) -> None:
        """Delete a ConfigMap, and require that a gated restore brings it back."""
        self.host.require_own_cluster()
        self.host.run(f"{KUBECTL} create {_CANARY}")
        uid = self.host.read_uid(_CANARY)
        snapshot = f"--snapshot={self.take_snapshot('pre-restore')}"
        self.host.run(f"{KUBECTL} delete {_CANARY}")
        self.run_step("restore", "before", snapshot, _TOKEN, "--authorize=first-contact")
        self.run_restore_actions()
        self.run_step("restore", "after")
        self.host.require_own_cluster()
        if self.host.read_uid(_CANARY) != uid:
            raise StepError(f"the restore did not bring back the {_CANARY}")

    def run_restore_actions(self) -> None:
        """Run each action that `restore next` prints, until none is left."""
        for count in range(_MAX_ACTIONS):
            action = _ACTION_PATTERN.search(self.run_step("restore", "next"))
            if not action:
                return
            # Once an action has stopped RKE2, there is no API to query until another starts it.
            if count == 0 or not self.host.is_stopped():
                self.host.require_own_cluster()
            self.run_locally(shlex.split(action[1]))
        raise StepError(f"the restore is not complete after {_MAX_ACTIONS} actions")

    def install(self, version: str) -> None:
        """Run the install command, and require that it has installed this version."""
        self.log(f"Installing RKE2 {version}.")
        self.host.run(f"export INSTALL_RKE2_VERSION={version}\n{self.install_command}")
        # `curl … | sh` exits 0 even if the download has failed.
        installed = self.host.read_lines("rke2 --version")
        if version not in " ".join(installed).split():
            raise StepError(f"expected the install command to install {version}: {installed}")

    def take_snapshot(self, name: str) -> str:
        """Have RKE2 save a snapshot, download it, and return the name of the copy."""
        self.host.run(f"rke2 etcd-snapshot save --name {name}")
        paths = self.host.read_lines(f"ls {DATA_DIR}/server/db/snapshots/{name}-*")
        if len(paths) != 1:
            raise StepError(f"expected one snapshot called {name}, but found {paths}")
        copy = self.private / Path(paths[0]).name
        copy.write_bytes(self.host.run(f"cat {shlex.quote(paths[0])}"))
        return copy.name

    def run_step(self, *arguments: str) -> str:
        """Run `rke2-acceptance` with the cluster's inventory, and return its output."""
        return self.run_suite("cluster", *arguments, _INVENTORY)

    def run_suite(self, directory: str, *arguments: str) -> str:
        """Run `rke2-acceptance` with this subdirectory for its reports, and return its output."""
        return self.run_locally([_SUITE, *arguments, f"--reports={self.reports / directory}"])

    def run_locally(self, argv: list[str]) -> str:
        """Run a command that must exit 0, without the variables that could name another cluster."""
        command = shlex.join([Path(argv[0]).name, *argv[1:]])
        self.log(f"$ {command}")
        environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(_IGNORED_VARIABLES)
        }
        result = subprocess.run(
            argv,
            cwd=self.private,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
            check=False,
        )
        self.log(result.stdout)
        if result.returncode:
            raise StepError(f"`{command}` exited {result.returncode}")
        return result.stdout

    def log(self, text: str) -> None:
        """Print the text, and append it to the transcript."""
        for secret in self.secrets:
            text = text.replace(secret.decode(errors="replace"), "[leaked secret]")
        print(text, flush=True)
        with (self.reports / "transcript.txt").open("a", encoding="utf-8") as transcript:
            print(text, file=transcript)

    def remove_leaking_reports(self) -> list[Path]:
        """Delete every report that contains the token or the admin's key, and return the paths."""
        leaking = [
            path
            for path in sorted(self.reports.rglob("*"))
            if path.is_file() and any(secret in path.read_bytes() for secret in self.secrets)
        ]
        for path in leaking:
            path.unlink()
        return leaking
