"""The first-contact script refuses every cluster but its own, and keeps no secret.

No test contacts a host. `FakeWorld` answers for `ssh` and the suite, and the shell scripts that
inspect a host are run on a temporary directory.
"""

import os
import platform
import re
import shlex
import subprocess
from contextlib import nullcontext
from pathlib import Path

import pytest
import yaml

from first_contact import __main__ as cli
from first_contact import host
from rke2_acceptance.cluster.inventory.loader import load_inventory
from selftests.project.tree import ROOT

OLD = "v1.35.9+rke2r1"
NEW = "v1.35.10+rke2r1"
TOKEN = "the-password-of-the-token"
KEY = "dGhlLWFkbWlucy1rZXk="
ARGUMENTS = ["throwaway", "--install=install-rke2", f"--from={OLD}", f"--to={NEW}"]
UNIT = "/etc/systemd/system/rke2-server.service"
DROP_IN = "/run/systemd/system/service.d/all-units.conf"
ENVIRONMENT_FILE = "/opt/rke2/lib/systemd/system/rke2-server.env"
INVENTORY = (ROOT / "inventories/examples/single-server.yaml").read_text("utf-8")
WORKFLOW = yaml.safe_load((ROOT / ".github/workflows/first-contact.yml").read_text("utf-8"))
(JOB,) = WORKFLOW["jobs"].values()


class FakeWorld:
    """Replaces `subprocess.run`, and records each command as one line in `commands`.

    `replies` maps a part of a command to its output, or to None if it fails. `changes` maps a part
    of a command to the replies that apply once that command has run.
    """

    def __init__(self, reports):
        self.reports = reports
        self.commands = []
        self.environments = []
        self.actions = ["guard", "stop", "start", "finish"]
        self.replies = {
            "machine-id": "another\nmachine\n",
            "get nodes": "node/solo\n",
            "get namespace/kube-system": "cluster-uid",
            "get configmap": "configmap-uid",
            "server/token": f"K10abc::server:{TOKEN}\n",
            f"cat {host.KUBECONFIG}": f"server: https://127.0.0.1:6443\nclient-key-data: {KEY}\n",
            "ls /var": "/snapshots/a-snapshot\n",
            "ActiveState": "active\n",
        }
        self.changes = {
            f"VERSION={OLD}": {"rke2 --version": f"rke2 version {OLD} (abc)\n"},
            f"VERSION={NEW}": {"rke2 --version": f"rke2 version {NEW} (abc)\n"},
            "bash stop": {"ActiveState": "inactive\n", "get nodes": None},
            "bash start": {"ActiveState": "active\n", "get nodes": "node/solo\n"},
        }

    def __call__(self, argv, *, cwd=None, env=None, **_):
        is_remote = argv[0] == "ssh"
        command = shlex.split(argv[-1])[-1] if is_remote else " ".join(argv)
        self.commands.append(command)
        for part, replies in self.changes.items():
            if part in command:
                self.replies |= replies
        output = next((reply for part, reply in self.replies.items() if part in command), "")
        status = int(output is None)
        if is_remote:
            return subprocess.CompletedProcess(argv, status, (output or "").encode(), b"")
        self.private = cwd
        self.environments.append(env)
        if argv[1] == "init":
            (cwd / "cluster.yaml").write_text(INVENTORY)
        if argv[1] == "backup":
            self.inventory = (cwd / "cluster.yaml").read_text()
        if argv[1:3] == ["restore", "next"] and self.actions:
            output = f"  run     bash {self.actions.pop(0)}\n"
        return subprocess.CompletedProcess(argv, status, output or "")

    def run_script(self, *options):
        return cli.main([*ARGUMENTS, "--destroy-host", f"--reports={self.reports}", *options])

    def has_run(self, part):
        return any(part in command for command in self.commands)


@pytest.fixture
def world(tmp_path, monkeypatch):
    world = FakeWorld(tmp_path / "reports")
    monkeypatch.setattr(subprocess, "run", world)
    monkeypatch.setattr(host.Host, "forward_api", lambda _: nullcontext(1234))
    return world


def test_a_trial_runs_every_step_in_order_and_removes_its_secrets(world):
    assert world.run_script() == 0
    steps = re.findall(r"(?m)rke2-acceptance ([a-z ]+?) (?:--|a-snap)", "\n".join(world.commands))
    assert steps == [
        *("preflight", "init", "health", "health", "backup verify"),
        *("upgrade before", "upgrade next solo", "upgrade node solo", "upgrade after"),
        *("restore before", *["restore next"] * 5, "restore after"),
    ]
    assert not world.private.is_relative_to(world.reports)
    assert not world.private.exists()


@pytest.mark.parametrize("codes", [[], ["H12.unsynchronized"]])
def test_the_inventory_is_valid_and_has_only_the_requested_waivers(world, codes, tmp_path):
    assert world.run_script(*(f"--waive={code}" for code in codes)) == 0
    (tmp_path / "cluster.yaml").write_text(world.inventory)
    assert load_inventory(tmp_path / "cluster.yaml").name == "single-server"
    assert re.findall(r"check: (\S+)", world.inventory) == codes


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([], "add --destroy-host"),
        (["--destroy"], "unrecognized arguments"),
        (["--destroy-host", "--to=stable"], "'stable' is not a release"),
        (["--destroy-host", f"--to={OLD}"], "must be an earlier release"),
        (["--destroy-host", "--reports=."], "name a new directory"),
    ],
)
def test_invalid_options_are_refused_before_any_contact(world, options, message, capsys):
    with pytest.raises(SystemExit, match="2"):
        cli.main([*ARGUMENTS, f"--reports={world.reports}", *options])
    assert message in capsys.readouterr().err
    assert world.commands == []


def test_the_machine_that_runs_the_script_is_refused(world, tmp_path, monkeypatch):
    (tmp_path / "id").write_text("0123\n")
    monkeypatch.setattr(host, "_MACHINE_ID", tmp_path / "id")
    world.replies["machine-id"] = f"0123\n{platform.node()}\n"
    assert world.run_script() == cli.EXIT_REFUSED
    assert len(world.commands) == 1


@pytest.mark.parametrize(("reply", "status"), [("/etc/rancher/rke2/config.yaml\n", 4), (None, 1)])
def test_a_host_with_kubernetes_or_one_that_cannot_be_read_is_left_alone(world, reply, status):
    world.replies[host.LIST_KUBERNETES_TRACES] = reply
    assert world.run_script() == status
    assert not world.has_run("install-rke2")


@pytest.mark.parametrize(("version", "start"), [(OLD, "enable --now"), (NEW, "systemctl restart")])
def test_rke2_is_not_started_if_the_install_command_names_a_server(world, version, start):
    world.changes[f"VERSION={version}"][host.LIST_JOIN_SETTINGS] = "config.yaml\n"
    assert world.run_script() == cli.EXIT_REFUSED
    assert not world.has_run(start)


@pytest.mark.parametrize(
    "change",
    [
        {"get nodes": "node/solo\nnode/other\n"},
        {"get nodes": ""},
        {"get namespace/kube-system": "another-uid"},
    ],
    ids=["two nodes", "no node", "another cluster"],
)
@pytest.mark.parametrize(
    ("moment", "disruption"),
    [
        ("upgrade next", f"VERSION={NEW}"),
        (f"VERSION={NEW}", "systemctl restart"),
        ("upgrade after", "create configmap"),
        ("restore before", "bash guard"),
        ("bash guard", "bash stop"),
        ("bash start", "bash finish"),
    ],
)
def test_each_disruption_needs_one_node_and_the_first_uid(world, change, moment, disruption):
    world.changes.setdefault(moment, {}).update(change)
    assert world.run_script() == cli.EXIT_REFUSED
    assert world.has_run(moment)
    assert not world.has_run(disruption)


def test_a_new_cluster_with_two_nodes_is_refused_before_its_token_is_read(world):
    world.replies["get nodes"] = "node/solo\nnode/other\n"
    assert world.run_script() == cli.EXIT_REFUSED
    assert not world.has_run("server/token")


def test_the_restored_cluster_must_be_the_first_one(world):
    world.changes["restore after"] = {"get namespace/kube-system": "another-uid"}
    assert world.run_script() == cli.EXIT_REFUSED


def test_a_restore_does_not_begin_on_a_server_that_cannot_be_identified(world):
    world.changes["restore before"] = {"ActiveState": "failed\n", "get nodes": None}
    assert world.run_script() == cli.EXIT_FAILED
    assert not world.has_run("bash guard")


def test_the_variables_that_name_a_cluster_are_ignored(world, monkeypatch):
    names = {"RKE2_INVENTORY", "KUBECONFIG", "PYTEST_ADDOPTS"}
    for name in names:
        monkeypatch.setenv(name, "production")
    assert world.run_script() == 0
    assert all("PATH" in env and names.isdisjoint(env) for env in world.environments)


@pytest.mark.parametrize(
    ("failing", "last", "skipped"),
    [
        ("preflight", "preflight", "install-rke2"),
        ("rke2-acceptance health", "backup verify", "upgrade before"),
        ("upgrade next", "upgrade next", f"VERSION={NEW}"),
        ("restore before", "restore before", "restore next"),
        ("bash guard", "bash guard", "bash stop"),
    ],
)
def test_nothing_is_disrupted_after_a_failure(world, failing, last, skipped):
    world.replies[failing] = None
    assert world.run_script() == cli.EXIT_FAILED
    assert last in world.commands[-1]
    assert not world.has_run(skipped)


def test_health_explains_a_cluster_that_does_not_start(world, monkeypatch):
    monkeypatch.setattr(host, "_START_TIMEOUT_SECONDS", -1)
    world.replies["is-active"] = None
    assert world.run_script() == cli.EXIT_FAILED
    assert "health --ssh=throwaway" in world.commands[-1]


@pytest.mark.parametrize("secret", [TOKEN, KEY])
def test_the_reports_of_a_failed_start_are_searched_for_secrets(world, secret, monkeypatch):
    def run(argv, **options):
        (world.reports / "report.html").write_text(secret)
        return world(argv, **options)

    monkeypatch.setattr(subprocess, "run", run)
    monkeypatch.setattr(host, "_START_TIMEOUT_SECONDS", -1)
    world.replies["is-active"] = None
    assert world.run_script() == cli.EXIT_FAILED
    assert [path.name for path in world.reports.iterdir()] == ["transcript.txt"]


def test_the_trial_accepts_a_release_that_the_suite_does_not_know(world, capsys):
    assert world.run_script() == 0
    assert world.has_run("--accept=before.known-release: ")
    assert "The trial accepts before.known-release" in capsys.readouterr().out


@pytest.mark.parametrize("awaited", ["--namespace=kube-system daemonsets", "pod/etcd-"])
def test_health_does_not_run_before_the_system_pods_are_ready(world, monkeypatch, awaited):
    monkeypatch.setattr(host, "_START_TIMEOUT_SECONDS", -1)
    world.replies[awaited] = None
    assert world.run_script() == cli.EXIT_FAILED
    assert not world.has_run("rke2-acceptance init")


def test_an_install_command_that_installs_nothing_fails(world):
    del world.changes[f"VERSION={NEW}"]
    assert world.run_script() == cli.EXIT_FAILED
    assert not world.has_run("systemctl restart")


@pytest.mark.parametrize("reply", [None, "", "another-uid"])
def test_the_deleted_object_must_come_back(world, reply):
    world.changes["delete configmap"] = {"get configmap": reply}
    assert world.run_script() == cli.EXIT_FAILED
    assert world.has_run("restore after")


@pytest.mark.parametrize("secret", [TOKEN, KEY])
def test_a_leaked_secret_is_neither_kept_nor_printed(world, secret, monkeypatch, capsys):
    def run(argv, **options):
        (world.reports / "report.html").write_text(secret)
        return world(argv, **options)

    monkeypatch.setattr(subprocess, "run", run)
    world.replies["backup verify"] = secret
    assert world.run_script() == cli.EXIT_FAILED
    assert [path.name for path in world.reports.iterdir()] == ["transcript.txt"]
    assert secret not in capsys.readouterr().out


def inspect_directory(script, root, files, pgrep="return 1", systemctl="return 1"):
    """Run a script that inspects a host, with `root` as its file system and two fake programs."""
    for name, content in files.items():
        path = root / name.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)
    script = re.sub(r"(?<=[ '])/(?=etc|var|usr|opt|run)", "./", script)
    script = f"pgrep() {{ {pgrep}; }}\nsystemctl() {{ {systemctl}; }}\n{script}"
    result = subprocess.run(["sh", "-ec", script], cwd=root, capture_output=True, check=True)
    return [line.removeprefix(".") for line in result.stdout.decode().splitlines()]


@pytest.mark.parametrize(
    "path",
    [
        "/etc/rancher/rke2/config.yaml",
        "/etc/rancher/rke2/config.yaml.d/50-rancher.yaml",
        "/etc/rancher/node/password",
        "/etc/default/rke2-server",
        "/etc/systemd/system/rke2-server.service.d/override.conf",
        "/usr/local/bin/rke2",
        "/var/lib/rancher/rke2/server/db/etcd/member/snap/db",
        "/var/lib/rancher/k3s/server/token",
        "/etc/systemd/system/k3s-agent.service.env",
        "/opt/bin/k3s",
        "/usr/bin/rke2",
        "/usr/local/bin/kubelet",
        "/var/lib/microshift/etcd/member/snap/db",
        "/etc/kubernetes/admin.conf",
        "/var/lib/kubelet/config.yaml",
        "/var/snap/microk8s/current/args/kubelet",
    ],
)
def test_one_file_of_any_kubernetes_is_found(tmp_path, path):
    assert inspect_directory(host.LIST_KUBERNETES_TRACES, tmp_path, {path: ""}) == [path]


def test_a_running_kubelet_and_a_linked_data_directory_are_found(tmp_path):
    (tmp_path / "var/lib").mkdir(parents=True)
    (tmp_path / "var/lib/rancher").symlink_to("unmounted")
    traces = inspect_directory(host.LIST_KUBERNETES_TRACES, tmp_path, {}, "echo 7 kubelet")
    assert traces == ["/var/lib/rancher", "7 kubelet"]


def test_a_host_whose_processes_cannot_be_listed_does_not_count_as_bare(tmp_path):
    with pytest.raises(subprocess.CalledProcessError):
        inspect_directory(host.LIST_KUBERNETES_TRACES, tmp_path, {}, "return 127")


def test_an_image_archive_and_kubectl_are_allowed(tmp_path):
    files = {f"{host.DATA_DIR}/agent/images/rke2-images.tar.zst": "", "/usr/bin/kubectl": ""}
    assert inspect_directory(host.LIST_KUBERNETES_TRACES, tmp_path, files) == []


def list_join_settings(root, files, start="/usr/local/bin/rke2 server", environment="LANG=C"):
    """Return the settings that are found on a host with these files and a fake systemd."""
    replies = {
        "*FragmentPath*": f".{UNIT}\n.{DROP_IN}\n.{ENVIRONMENT_FILE} (ignore_errors=yes)",
        "*ExecStart*": f"{{ path={start.split()[0]} ; argv[]={start} ; ignore_errors=no }}",
        "show-environment": environment,
    }
    cases = " ".join(f"{glob}) echo {shlex.quote(reply)} ;;" for glob, reply in replies.items())
    unit = (ROOT / "machines/guest/files/rke2.service.in").read_text("utf-8")
    files = {UNIT: unit.replace("@ROLE@", "server"), **files}
    systemctl = f'case "$*" in {cases} esac'
    return inspect_directory(host.LIST_JOIN_SETTINGS, root, files, systemctl=systemctl)


@pytest.mark.parametrize(
    ("path", "content", "joins"),
    [
        ("/etc/rancher/rke2/config.yaml", "token: a\nserver: https://production:9345", True),
        ("/etc/rancher/rke2/config.yaml", "s: https://production:9345", True),
        ("/etc/rancher/rke2/config.yaml.d/a.yaml", '{"token":"a","server":"https://p"}', True),
        ("/etc/rancher/rke2/config.yaml", "datastore-endpoint: postgres://production", True),
        (ENVIRONMENT_FILE, "RKE2_URL=https://production:9345", True),
        (DROP_IN, "Environment=RKE2_CONFIG_FILE=/srv/rke2.yaml", True),
        (UNIT, "Environment=RKE2_URL=https://production:9345", True),
        ("/etc/rancher/rke2/config.yaml", "# server: a\ndisable-apiserver: false", False),
        ("/etc/rancher/rke2/config.yaml", "disable:\n  - rke2-metrics-server", False),
        ("/etc/rancher/rke2/config.yaml", "etcd-s3: false\nsecrets-encryption: true", False),
    ],
)
def test_only_settings_that_join_a_cluster_are_found(tmp_path, path, content, joins):
    assert list_join_settings(tmp_path, {path: content}) == ([path] if joins else [])


def test_a_server_in_systemds_own_environment_is_found(tmp_path):
    environment = "LANG=C\nRKE2_URL=https://production:9345"
    assert list_join_settings(tmp_path, {}, environment=environment) == ["RKE2_URL"]


@pytest.mark.parametrize(
    "start",
    [
        "/usr/bin/rke2 server -s https://production:9345",
        "/usr/bin/rke2 server --config /srv/rke2.yaml",
        "/srv/wrapper /usr/bin/rke2 server",
    ],
)
def test_a_unit_with_flags_or_a_wrapper_is_found(tmp_path, start):
    assert list_join_settings(tmp_path, {}, start) == ["ExecStart of rke2-server"]


def test_settings_do_not_count_as_safe_if_systemd_cannot_be_queried(tmp_path):
    with pytest.raises(subprocess.CalledProcessError):
        inspect_directory(host.LIST_JOIN_SETTINGS, tmp_path, {})


def find_workflow_step(part):
    (step,) = [step for step in JOB["steps"] if part in step.get("run", step.get("uses"))]
    return step


def test_the_workflow_only_reads_the_repository_and_uploads_only_the_reports(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    command = find_workflow_step("-m first_contact")["run"].partition("-m first_contact")[2]
    command = command.replace("\\\n", "").replace("$OLD_VERSION", OLD).replace("$NEW_VERSION", NEW)
    options = cli.parse_arguments(shlex.split(command))
    upload = find_workflow_step("upload-artifact")
    assert Path(upload["with"]["path"]) == options.reports
    assert upload["if"] == "always()"
    assert WORKFLOW["permissions"] == {"contents": "read"}
    assert JOB["strategy"]["matrix"] == {"channel": ["stable", "latest"]}


def test_the_script_replaces_the_shell_because_the_runner_signals_only_that_process():
    assert "\nexec .venv/bin/python -m first_contact" in find_workflow_step("first_contact")["run"]


@pytest.mark.parametrize(
    ("tag", "expected"),
    [
        (NEW, [OLD, NEW]),
        ("v1.36.0%2Brke2r1", ["v1.35.10+rke2r2", "v1.36.0+rke2r1"]),
        ("v1.40.0+rke2r1", []),
        ("", []),
    ],
)
def test_the_workflow_chooses_the_release_before_the_channels(tmp_path, tag, expected):
    releases = f"v1.36.0+rke2r1 v1.36.0-rc1+rke2r1 v1.35.10+rke2r2 {NEW} v1.34.12+rke2r1 {OLD}"
    fakes = f"curl() {{ echo releases/tag/{tag}; }}\ngh() {{ printf '%s\\n' {releases}; }}\n"
    output = tmp_path / "environment"
    output.touch()
    result = subprocess.run(
        ["bash", "-eo", "pipefail", "-c", fakes + find_workflow_step("gh release list")["run"]],
        env={"PATH": os.environ["PATH"], "CHANNEL": "stable", "GITHUB_ENV": str(output)},
        capture_output=True,
        check=False,
    )
    assert re.findall(r"=(.*)", output.read_text()) == expected
    assert (result.returncode == 0) == bool(expected)
