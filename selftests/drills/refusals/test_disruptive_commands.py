"""A command counts as disruptive if it runs a disruptive program, and not if it only names one."""

import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.drills.disruptive_commands import list_effects, only_starts_rke2
from rke2_acceptance.drills.unit_command import format_systemd_run

KILLALL = "/usr/local/bin/rke2-killall.sh"
COMMANDS = {
    "KILLALL": [
        KILLALL,
        f"test -x {KILLALL} && {KILLALL} >/dev/null 2>&1",
        f"sudo -u root env RKE2_DATA_DIR=/data timeout -s KILL 60 bash -x {KILLALL}",
        f'script={KILLALL}; "$script"',
        "$(command -v rke2-killall.sh)",
        f'echo "$({KILLALL})"',
        f"cat {KILLALL} | sh",
        f"sh < {KILLALL}",
        f"flock /run/drill {KILLALL}",
    ],
    "KILLALL RESTART": [f"trap 'systemctl restart rke2-server' EXIT; {KILLALL}"],
    "STOP": [
        "systemctl stop haproxy rke2-server.service",
        "systemctl stop 'rke2-*'",
        "service rke2-agent stop",
        "systemctl --now mask rke2-server",
        "for unit in rke2-server; do systemctl stop $unit; done",
        "sh <<EOF\nsystemctl stop rke2-server\nEOF",
        "echo systemctl stop rke2-server | sudo sh",
        "# Don't wait.\nsystemctl --no-block \\\n stop rke2-server",
    ],
    "STOP START": ["systemctl stop rke2-server; sleep 5; systemctl enable --now rke2-server"],
    "RESTART": [
        "systemctl try-restart rke2-server",
        "systemctl kill -s KILL rke2-server",
        "pkill -9 -f 'rke2 server'",
        "kill -9 $(pidof rke2)",
    ],
    "REBOOT": [
        "echo b | sudo tee /proc/sysrq-trigger",
        "timeout -s KILL 60 chroot /host reboot",
        "(sleep 1; /sbin/reboot) &",
        "shutdown -r now",
        "systemd-run --on-active=2 systemctl reboot",
        "systemctl start reboot.target",
        "echo b > /proc/sysrq-trigger",
        "init 6",
    ],
    "POWER_OFF": ["shutdown now", "if sync; then systemctl --force poweroff; fi"],
    "DRAIN": ["kubectl drain agent-1"],
    "STOP_KEEPALIVED STOP": ["systemctl stop keepalived rke2-server.service"],
    "STOP_KEEPALIVED": [
        "systemctl disable --now keepalived.service",
        "service keepalived stop",
        "pkill -9 keepalived",
        "systemctl kill keepalived",
        "/etc/init.d/keepalived stop",
        "invoke-rc.d keepalived stop",
        "sleep 5 & kill $! $(pidof keepalived)",
        "sleep 5 & pid=$!; pid=$(pidof keepalived); kill $pid",
        "kill $(cat /run/keepalived.pid)",
    ],
    "RESTART_KEEPALIVED": ["systemctl restart keepalived"],
    "DELETE_NODE": [
        "kubectl delete node agent-1",
        "kubectl get node agent-1 -o name | xargs kubectl delete",
        "kubectl get nodes -oname | grep agent | xargs -I{} kubectl delete {}",
        "kubectl get node agent-1 -o yaml | kubectl delete -f -",
        "kubectl delete $(kubectl get nodes -l a=b -o name)",
        "for n in $(kubectl get no -o name); do kubectl delete $n; done",
        "echo node/agent-1 | xargs kubectl delete",
        "kubectl delete -f - <<EOF\nkind: Node\nEOF",
        "kubectl --kubeconfig /a delete --ignore-not-found Nodes -l a=b",
        "kubectl delete pod/a no/agent-1",
        "kubectl delete --raw /api/v1/nodes/agent-1",
        "curl -X DELETE https://localhost:6443/api/v1/nodes/agent-1",
    ],
    "CHANGE_MEMBERS": [
        "rke2 server --cluster-reset",
        "timeout 60 /usr/local/bin/rke2 server --cluster-reset --cluster-reset-restore-path=/a",
        "etcd --force-new-cluster",
        "ETCDCTL_API=3 etcdctl --cacert /a member remove 1f",
        "$ETCDCTL member remove 1f",
        "kubectl -n kube-system exec etcd-a -- sh -c 'etcdctl member remove 1f'",
        "crictl exec 0a etcdctl member remove 1f",
        "kubectl annotate node server-3 etcd.rke2.cattle.io/remove=true",
        "curl -d @id https://localhost:2379/v3/cluster/member/remove",
    ],
    "": [
        "systemctl reload keepalived",
        "systemctl kill -s HUP keepalived",
        "kill -USR1 $(cat /run/keepalived.pid)",
        "kill -s $(keepalived --signum=DATA) $(pidof keepalived)",
        "pkill -0 keepalived",
        "/etc/init.d/keepalived status",
        "journalctl -f -u keepalived & sleep 5; kill $!",
        "journalctl -f -u rke2-server & sleep 5; kill -s INT %1",
        'journalctl -f -u keepalived & pid=$!; sleep 5; kill -9 "$pid" 2>/dev/null',
        "journalctl -f -u keepalived & kill $(jobs -p)",
        "kubectl get nodes -o name; kubectl get pods -o name | xargs kubectl delete",
        "kubectl get nodes -o name | cut -d/ -f2 | xargs kubectl delete pod",
        "kubectl get nodes -o json; kubectl delete -f pod.yaml",
        "kubectl get nodes -o name | xargs kubectl delete --dry-run=server",
        "kubectl delete pod node",
        "kubectl delete nodepool a",
        "kubectl delete node agent-1 --dry-run=server",
        "curl https://localhost:6443/api/v1/nodes/agent-1",
        "etcdctl member list",
        "etcdctl member remove --help",
        "chat member remove ada",
        "rke2 server --help | grep -e --cluster-reset",
        "pgrep -f 'rke2 server --cluster-reset'",
        "shutdown -c",
        "reboot --help",
        "last reboot",
        "sudo redis-cli shutdown",
        "grep -c reboot /var/log/syslog",
        f"test -x {KILLALL}",
        f"sh -n {KILLALL}",
        f"install -m 755 /tmp/rke2-killall.sh {KILLALL}",
        "command -v rke2-killall.sh",
        "find /opt -name rke2-killall.sh",
        f"cat > {KILLALL} <<'EOF'\nsystemctl stop rke2-server\nEOF",
        "echo 'next; systemctl stop rke2-server'",
        "systemctl disable rke2-server",
        "systemctl status reboot.target",
        "systemctl stop 'rke2-drill-*' rke2-server-backup",
        "pkill -0 rke2",
        f"patch {KILLALL} /tmp/repair.diff",
        "echo s | tee /proc/sysrq-trigger",
        "trap 'systemctl start rke2-server' ERR",
        "pkill -f /var/lib/rancher/rke2/bin/kubectl",
    ],
}


@pytest.mark.parametrize(
    ("command", "expected"),
    [(command, effects) for effects, commands in COMMANDS.items() for command in commands],
)
def test_a_command_has_the_same_effects_however_it_is_sent(command, expected):
    in_shell = f"/bin/sh -c {shlex.quote(command)}"
    for effects in (
        list_effects(command),
        list_effects(f"sudo -n {in_shell}"),
        list_effects(format_systemd_run("step", "--unit=step", in_shell)),
        list_effects("sudo -n sh -s", stdin=command),
    ):
        assert [effect.name for effect in effects] == expected.split()


def test_only_the_given_unit_counts():
    assert list_effects("systemctl stop rke2-agent", ["rke2-server.service"]) == []


def test_a_start_is_told_from_a_command_that_does_more():
    assert only_starts_rke2("sudo /bin/sh -c 'systemctl start --no-block rke2-server'")
    assert not only_starts_rke2("systemctl start rke2-server shop")
    assert not only_starts_rke2("rm /etc/shop; systemctl start rke2-server")


@given(st.lists(st.sampled_from([*"'\"`$()<>|;\\\n ", "sh ", "-c ", "eval ", "echo ", "service "])))
def test_broken_syntax_is_read_without_an_error(parts):
    assert list_effects("".join(parts)) == []
