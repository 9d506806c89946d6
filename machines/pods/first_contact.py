"""The `first-contact` stage: the script of that name runs against one machine with real pods.

Only the bastion boots beside it, as the jump host and the image registry.
"""

import secrets
import shlex
import shutil
import tempfile
from pathlib import Path
from typing import Final

from machines import cluster, dirs, lab, layer, planted_secrets, render, tarballs, topology, units
from machines.build import build_layers
from machines.commands import format_tail
from machines.container import Container
from machines.health import WAIVED_FINDINGS
from machines.operator_login import SERVER_ALIAS, UNPRIVILEGED_USER_ID, create_operator_login
from machines.pki import ClusterPki
from machines.pods.layer import pack_chart
from machines.preflight import IMAGE_ARCHIVE, list_literal_urls
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.operator_login import OperatorLogin
lazy from machines.steps import Step

_SERVER: Final = Container(topology.CONTROL_PLANES[0])
_LIBRARY: Final = f"/{layer.LIBRARY_DIR}"
_HIDDEN_FILES: Final = f"{_LIBRARY}/hidden.tar"
_INSTALLER: Final = f"{_LIBRARY}/install-first-server.sh"
_RECORDER: Final = f"{_LIBRARY}/record-snapshots.sh"
_SNAPSHOT_DEFINITION: Final = f"{_LIBRARY}/snapshot-files.yaml"
_TIMEOUT_SECONDS: Final = 2400.0
_EXIT_REFUSED: Final = 4
_ETCD_DATABASE_MAGIC: Final = bytes.fromhex("edda0ced")

# The lab's image has RKE2 installed, and the stand-in cannot create its own certificates.
_HIDE_INSTALLATION: Final = f"""
find /etc/rancher {cluster.DATA_DIR} /usr/local/bin/rke2* /{units.UNIT_DIR}/rke2* ! -type d |
    tar --create --file={_HIDDEN_FILES} --absolute-names --remove-files --files-from=-
systemctl daemon-reload
install -D /dev/null {IMAGE_ARCHIVE}
"""
_INSTALLER_SCRIPT: Final = f"""set -eu
if [ -f {_HIDDEN_FILES} ]; then
    tar --extract --file={_HIDDEN_FILES} --absolute-names
    rm {_HIDDEN_FILES}
    [ ! -f {_RECORDER} ] || systemd-run --unit=record-snapshots sh {_RECORDER}
fi
sh /{layer.INSTALLER_PATH}
"""
_ONE_DNS_REPLICA: Final = """apiVersion: helm.cattle.io/v1
kind: HelmChartConfig
metadata: {name: rke2-coredns, namespace: kube-system}
spec: {valuesContent: "replicas: 1"}
"""
# This creates the objects that RKE2's controllers would, and that the stand-in does not.
_RECORDER_SCRIPT: Final = f"""
PATH=$PATH:{cluster.DATA_DIR}/bin
export KUBECONFIG={cluster.KUBECONFIG_PATH}
until systemctl is-active --quiet rke2-server; do sleep 1; done
until kubectl apply -f {_SNAPSHOT_DEFINITION}; do sleep 1; done
kubectl --namespace=kube-system create secret generic rke2-serving
recorded=
while sleep 0.5; do
    files=$(ls {cluster.DATA_DIR}/server/db/snapshots 2>/dev/null)
    case $files in "$recorded" | *.part*) continue ;; esac
    rke2 etcd-snapshot ls -o json | kubectl apply --server-side -f - && recorded=$files
done
"""


def verify_first_contact(directory: Path, step: Step) -> None:
    """Run the script against a machine that it must refuse, and then against a bare one."""
    with step("first contact: no secret, kubeconfig or snapshot is among the reports"):
        _boot_bare_machine()
        with create_operator_login(_SERVER.machine, UNPRIVILEGED_USER_ID) as login:
            shutil.copytree(dirs.PROJECT_ROOT / "first_contact", login.home / "first_contact")
            try:
                run_until_failure(step, _STEPS, login, "first contact: ")
            finally:
                if (login.home / "reports").exists():
                    shutil.copytree(login.home / "reports", directory)
        _require_nothing_secret(directory)


def _boot_bare_machine() -> None:
    """Boot a new machine, and hide everything of RKE2's until the install command runs."""
    layers = build_layers(real_pods=True)
    lab.stop_lab()
    lab.boot_machines(layers, (topology.BASTION, _SERVER.machine), real_pods=True)
    token = lab.read_join_token()
    config = render.render_server_config(_SERVER.machine, token, real_pods=True)
    cluster.write_config(_SERVER, config)
    if tarballs.is_real_rke2():
        _SERVER.write_file(f"{cluster.DATA_DIR}/server/manifests/dns.yaml", _ONE_DNS_REPLICA)
    else:
        _complete_stand_in(token)
    _SERVER.check_output("sh", "-ec", _HIDE_INSTALLATION, timeout=120.0)
    _SERVER.write_file(_INSTALLER, _INSTALLER_SCRIPT)


def _complete_stand_in(token: str) -> None:
    """Give the stand-in what RKE2 would create itself."""
    encryption = render.render_encryption_config(secrets.token_bytes(32))
    cluster.write_rke2_files(_SERVER, ClusterPki(), token, encryption)
    definition = dirs.PROJECT_ROOT / "machines/manifests/snapshot-files.yaml"
    _SERVER.write_file(_SNAPSHOT_DEFINITION, definition.read_text())
    _SERVER.write_file(_RECORDER, _RECORDER_SCRIPT)
    _bundle_one_dns_replica()


def _bundle_one_dns_replica() -> None:
    """Give the machine a chart with one replica of CoreDNS, as RKE2's autoscaler would choose."""
    name = "rke2-coredns"
    with tempfile.TemporaryDirectory() as temporary:
        chart = shutil.copytree(Path(__file__).with_name("charts") / name, Path(temporary, name))
        template = chart / "templates/coredns.yaml"
        template.write_text(template.read_text().replace("default 2", "default 1"))
        pack_chart(chart, _SERVER.root / layer.LIBRARY_DIR / "charts" / f"{name}.tgz")


def _require_no_outside_host(login: OperatorLogin) -> None:
    """Raise if the machine lacks its image archive, or if preflight's plan names any URL."""
    _SERVER.check_output("test", "-f", IMAGE_ARCHIVE)
    plan = login.run(
        *("rke2-acceptance", "preflight", f"--server={SERVER_ALIAS}", "--plan"), cwd=login.home
    )
    if plan.returncode:
        raise UnexpectedResultError(f"--plan failed:\n{format_tail(plan.stdout + plan.stderr)}")
    if urls := list_literal_urls(plan.stdout):
        raise UnexpectedResultError(f"the plan names hosts that may be outside the lab: {urls}")


def _run_script(login: OperatorLogin, name: str, status: int) -> str:
    """Run the script, require its exit status, and return its output."""
    result = login.run(
        # The script must ignore both variables, and the suite would refuse these files.
        *("env", "RKE2_INVENTORY=missing.yaml", "KUBECONFIG=missing.yaml"),
        *("python", "-m", "first_contact", SERVER_ALIAS, "--destroy-host"),
        f"--install={shlex.join(['sh', _INSTALLER])}",
        f"--from={topology.POD_LAB_VERSION}",
        f"--to={topology.POD_LAB_UPGRADE_VERSION}",
        *(f"--waive={code}" for code in WAIVED_FINDINGS),
        f"--reports=reports/{name}",
        cwd=login.home,
        timeout=_TIMEOUT_SECONDS,
    )
    output = result.stdout + result.stderr
    if result.returncode != status:
        raise UnexpectedResultError(
            f"exit {result.returncode}, expected {status}\n{format_tail(output, 60)}"
        )
    return output


def _require_refusals(login: OperatorLogin) -> None:
    """Require that one file of settings or of data is enough, and that nothing gets installed."""
    files = {
        "settings": cluster.CONFIG_PATH,
        "data": f"{cluster.DATA_DIR}/server/token",
    }
    for name, path in files.items():
        _SERVER.write_file(path, f"server: https://{topology.VIP.ip}:{topology.SUPERVISOR_PORT}\n")
        require_texts(_run_script(login, name, _EXIT_REFUSED), [path])
        _SERVER.check_output("test", "-f", _HIDDEN_FILES)
        _SERVER.check_output("rm", path)


def _require_pass(login: OperatorLogin) -> None:
    """Require that the script passes, and confirm the upgrade and the restore without it."""
    _run_script(login, "trial", 0)
    require_texts(cluster.kubectl("get", "nodes"), [topology.POD_LAB_UPGRADE_VERSION])
    cluster.kubectl("get", "configmap", "first-contact")


def _require_second_run_refused(login: OperatorLogin) -> None:
    """Require that the script refuses the cluster that it has created itself."""
    require_texts(_run_script(login, "again", _EXIT_REFUSED), ["kube-apiserver"])


def _require_nothing_secret(directory: Path) -> None:
    """Raise if a report contains a secret of the lab or a kubeconfig, or is an etcd database."""
    values = planted_secrets.collect_planted_secrets()
    values["the admin's key"] = _SERVER.read_file(cluster.KUBECONFIG_PATH).split()[-1]
    leaks = planted_secrets.check_no_secrets_leaked(directory, values)
    leaks += [
        f"{path} contains an etcd database"
        for path in directory.rglob("*")
        if path.is_file() and _ETCD_DATABASE_MAGIC in path.read_bytes()
    ]
    if leaks:
        raise UnexpectedResultError("\n".join(leaks))


_STEPS: Final = {
    "preflight is aimed at no host outside the lab": _require_no_outside_host,
    "a host with RKE2's settings or data is refused": _require_refusals,
    "the script passes on a bare machine": _require_pass,
    "a second run is refused": _require_second_run_refused,
}
