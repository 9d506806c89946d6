"""The runs that are searched for secrets: every subcommand, with each of its steps."""

import shlex
from typing import NamedTuple


class Run(NamedTuple):
    """A run of `rke2-acceptance`.

    Attributes:
        line: Its arguments. `write_inputs` says what the names in braces stand for.
        quotes: The inputs that its output must quote, such as `event` for `seen-in-event`.
        status: Its exit status.
        outputs: The outputs that must each quote some input.
    """

    line: str
    quotes: str = ""
    status: int = 0
    outputs: tuple[str, ...] = ()

    @property
    def words(self):
        """Return the arguments as a list."""
        return shlex.split(self.line)


LAB = "--lab --reports=../reports"
WORKING = f"{LAB} --scenario={{planted}} --junitxml=junit.xml"
BROKEN = f"{WORKING} --scenario={{broken}}"
CRASHING = f"{BROKEN} --scenario={{pods}}"
SUDO = "--scenario={sudo} --sudo-password-file={sudo_password}"
OWN_GATES = f"{LAB} --lab-inventory={{site}} --scenario={{site_files}} --junitxml=junit.xml"
MONITORING = "--prometheus=health.prom --webhook-file={webhook}"
RESTORE = "--snapshot=rehearsal --server=rke-cp01 --token-file={token} --authorize=Ada"
JOINING = (
    "--scenario={joining} --server=rke-cp03 --agent=rke-platform01 --agent=rke-platform02 "
    "--node-config=rke-cp03={node_config} --node-config=rke-platform02={invalid_node_config}"
)
SNAPSHOT = "../reports/lab/restore/rehearsal"
VERSION = "--to=v1.36.4+rke2r1"
IN_LOGS = "config unit registries kubelet containerd"
IN_OBJECTS = "condition status event"
EVERYTHING = f"{IN_LOGS} {IN_OBJECTS} pod_log warning stderr"
CONSOLE_AND_JUNIT = ("the console", "work/junit.xml")

SEQUENCES = {
    "health": [
        Run(f"health {CRASHING} {MONITORING}", EVERYTHING, 1, CONSOLE_AND_JUNIT),
        Run(
            f"health --ssh=rke-cp01 --json --scheduled {CRASHING}", EVERYTHING, 1, CONSOLE_AND_JUNIT
        ),
        Run(
            f"health --context=lab {CRASHING} {MONITORING}",
            f"{IN_OBJECTS} pod_log",
            1,
            CONSOLE_AND_JUNIT,
        ),
        Run(f"health --kubeconfig={{kubeconfig}} --reports=../other {MONITORING}", status=1),
        Run(f"health --kubeconfig={{pasted_kubeconfig}} --reports=../other {MONITORING}", status=4),
        Run(f"status --all {LAB}", "config"),
        Run(f"log status {LAB}", "config"),
        Run(f"log show --gate=H16 {LAB}", "condition"),
        Run(f"log dod {LAB}", status=1),
        Run(f"log verify {LAB}"),
        Run(f"log render {LAB}"),
    ],
    "discovery and network": [
        Run(f"ping {WORKING} {SUDO}"),
        Run(f"init --ssh=rke-cp01 {BROKEN}"),
        Run(f"network --json {BROKEN}", "stderr", 1),
    ],
    "preflight": [
        # Its hosts get as far as curl only if they receive the sudo password.
        Run(f"preflight --ssh=rke-cp01 {JOINING} {WORKING} {SUDO}", "proxy", 1),
    ],
    "runbook and custom checks": [
        Run(f"plan c --authorize=Ada {WORKING} {SUDO}"),
        Run(f"adopt 'b=Ada: {{text}}' {WORKING}", status=4),
        Run(f"adopt 'b=Ada: see the wiki' {LAB} {SUDO}", "sudo"),
        Run(f"note 'rolled back: {{text}}' --operator=Ada {LAB}"),
        Run(f"note --approve 'reviewed: {{text}}' --operator=Ada {LAB}"),
        Run(f"'--attest=rollback=reverted: {{text}}' --operator=Ada {LAB}"),
        Run(f"run c {BROKEN}", "config stderr", 1),
        # A webhook gets only headlines. Those of a custom check can have any text.
        Run(f"health H16 {{checks}} {WORKING} {MONITORING}", "check", 1, ("the webhook",)),
    ],
    "a user's gates": [
        Run(f"-m gate_site {OWN_GATES}", "gate file program", 1, CONSOLE_AND_JUNIT),
    ],
    "upgrade": [
        Run(f"upgrade check {VERSION} --json {CRASHING}", IN_OBJECTS, 1, CONSOLE_AND_JUNIT),
        Run(f"upgrade before {VERSION} --token-file={{token}} {WORKING}", "stderr"),
        Run(f"upgrade next rke-cp01 {WORKING}", "stderr"),
        Run(f"upgrade node rke-cp01 {WORKING}", "stderr"),
        Run(f"upgrade watch {BROKEN}", "stderr", 1),
        Run(f"upgrade after {BROKEN}", "stderr", 1),
        Run(f"upgrade status --json {WORKING}"),
        Run(f"upgrade abandon '--reason={{text}}' {WORKING}", status=4),
        Run(f"upgrade abandon --reason=postponed {WORKING}"),
    ],
    "maintenance": [
        Run(f"maintenance before restart rke-cp03 {WORKING} {SUDO}", "stderr"),
        Run(f"maintenance next rke-cp03 --no-wait {BROKEN}", "stderr", 1),
        Run(f"maintenance next rke-cp03 {WORKING}", "stderr"),
        Run(f"maintenance node rke-cp03 {WORKING}", "stderr"),
        Run(f"maintenance status {WORKING}"),
        Run(f"maintenance after {BROKEN}", "condition", 1),
        Run(f"maintenance watch {BROKEN}", "condition", 1),
        Run(f"maintenance abandon --reason=postponed {WORKING}"),
    ],
    "recovery": [
        Run(f"restore before {RESTORE} {WORKING}", "stderr"),
        Run(f"backup verify {SNAPSHOT} --token-file={{token}}"),
        Run(f"backup verify {SNAPSHOT} --token-file={{token}} --json {WORKING}", "stderr"),
        Run(f"restore next {WORKING}", "stderr"),
        Run(f"restore status {BROKEN}", "stderr"),
        Run(f"restore after --no-wait {WORKING}", "stderr", 1),
        Run(f"restore abandon {WORKING}", "stderr"),
    ],
    "without a cluster": [
        Run("list"),
        Run("explain H6.no-copy"),
        Run("examples"),
        Run("lab faults"),
        Run("lab describe --reports=../reports --scenario={planted} --scenario={broken}"),
        Run("lab serve --reports=../reports --scenario={planted} --scenario={broken}"),
    ],
}
"""The runs of a sequence share their reports directory, and so their log, roll or restore."""
