"""The lines of public reports about nodes lead to the repairs that resolved them."""

import pytest

from rke2_acceptance.operations.diagnosis.examination.advice import interpret_line
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from selftests.components.texts import unit
from selftests.operations.diagnosis.examination.test_reduction import klog, logrus, reduce, zap
from selftests.operations.rolls.harness import serve_roll

AGENT = "agent-2"


def fail(error):
    return klog(f'"command failed" err="{error}"')


def fatal(message):
    return logrus("fatal", message)


REPAIRS = [
    (
        "kubelet",
        klog('"Could not process manifest file" err="spec.nodeName: Invalid value: "a_1"'),
        "Set `node-name`",
    ),
    ("api_server", fail("specified --service-cluster-ip-range is too large; for 128-bit"), "/108"),
    (
        "kubelet",
        'invalid argument "a=:true:NoSchedule" for "--register-with-taints" flag: invalid taint',
        "in `node-taint`",
    ),
    ("kubelet", fail("bad --node-ip 'a,b': must contain a single IP"), "in `node-ip`"),
    ("kubelet", fail("unknown flag: --cloud-config"), "in `kubelet-arg`. Then"),
    ("api_server", fail("--secure-port 0 must be between 1 and 65535"), "`kube-apiserver-arg`"),
    (
        "etcd",
        zap("fatal", "discovery failed", "cannot fetch cluster info from peer urls: could not"),
        "needs its own `node-ip`",
    ),
    ("journal", "containerd: fork/exec /bin/containerd: operation not permitted", "80-rke2.rules"),
    ("journal", "containerd: fork/exec /bin/containerd: permission denied", "noexec"),
    ("journal", "containerd: fork/exec /bin/containerd: exec format error", "architecture"),
    ("kubelet", fail("mkdir /var/lib/kubelet/pki: permission denied"), "rke2-selinux"),
    (
        "journal",
        logrus("error", 'failed calling webhook "rancher.cattle.io.secrets": failed to call'),
        "Repair the quoted webhook",
    ),
    ("journal", fatal("https://a:9345/v1-rke2/server-bootstrap: 403 Forbidden"), "agent token"),
    ("journal", fatal("failed to bootstrap cluster data: forbidden"), "agent token"),
    ("etcd", fatal("listen tcp: lookup localhost on 127.0.0.1:53: no such host"), "/etc/hosts"),
    (
        "kubelet",
        klog('runc create failed: expected cgroupsPath to be of format "slice:prefix:name"'),
        "cgroup-driver",
    ),
    ("etcd", "Fatal glibc error: CPU does not support x86-64-v2", "CPU type"),
    (
        "journal",
        zap("warn", "retrying of unary invoker failed", "failed to do connect handshake, response"),
        "NO_PROXY",
    ),
    ("etcd", zap("warn", "failed", 'Get "https://a:2380/version": Forbidden'), "NO_PROXY"),
    (
        "containerd",
        logrus("error", "can't copy bootstrap data to pipe: write init-p: broken"),
        "antivirus",
    ),
    ("kubelet", fail("was specified, but built-in cloud providers are disabled"), "name: external"),
]


@pytest.mark.parametrize(("log", "text", "words"), REPAIRS)
def test_a_line_is_given_its_repair(log, text, words):
    best = reduce(**{log: [text]})[0]
    assert words in " ".join(interpret_line(best).fix)


@pytest.mark.parametrize(
    "text",
    [
        "Flag --cluster-dns has been deprecated, This parameter should be set via the config file",
        klog("--pod-infra-container-image should also be set in the runtime", "I0115 08:00:00"),
        klog("open /sys/kernel/a: permission denied"),
    ],
)
def test_a_line_of_a_kubelet_that_goes_on_is_given_no_cause(text):
    assert not any(line.cause for line in reduce(kubelet=[text]))


@pytest.mark.thorough
def test_an_agent_that_was_never_set_up_gets_no_repair_during_a_restore(tmp_path):
    unused = unit(
        "rke2-agent.service", ActiveState="inactive", SubState="dead", UnitFileState="disabled"
    )
    with serve_roll(tmp_path, example="load-balancer") as lab:
        lab.apply(
            {
                "replies": [
                    {
                        "host": AGENT,
                        "command": "^systemctl show .*UnitFileState.* rke2-agent",
                        "stdout": unused,
                    }
                ]
            }
        )
        nodes = [lab.cluster.node(AGENT)]
        (usually,) = examine_nodes(lab.cluster, lab.client, nodes)
        (in_restore,) = examine_nodes(lab.cluster, lab.client, nodes, has_open_restore=True)
    assert usually.fix
    assert not in_restore.fix
