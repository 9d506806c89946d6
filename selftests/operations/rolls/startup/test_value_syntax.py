"""A value that RKE2 cannot parse is refused without being quoted, and a valid one is accepted."""

import pytest

from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.rke2_config import CONFIG_PATH
from rke2_acceptance.components.nodes.setting_keys import FORMS, Form
from rke2_acceptance.components.nodes.start_rules.value_syntax import SYNTAX_BY_KEY
from rke2_acceptance.components.nodes.start_rules.values import check_values
from rke2_acceptance.components.nodes.startup import UnitSettings, parse_settings
from selftests.components.world import wetopi

INVALID = [
    "etcd-snapshot-retention: 7d",
    "etcd-snapshot-retention: 1.5",
    "etcd-snapshot-retention:",
    "etcd-s3-retention: '08'",
    "lb-server-port: auto",
    "v: debug",
    "selinux:",
    "etcd-s3-timeout: 300",
    "etcd-snapshot-reconcile-interval: 1d",
    "service-node-port-range: 30000:32767",
    "service-node-port-range: 32767-30000",
    "service-node-port-range: 30000-70000",
    "service-node-port-range: 60000+6000",
    "cluster-cidr: 10.42.0.0",
    "cluster-cidr: 10.42.0.0/33",
    "cluster-cidr: 10.42.0.0/255.255.0.0",
    "service-cidr: 10.43.0.0/16,",
    "service-cidr: 10.43.0.0/16, fd00:43::/112",
    "cluster-dns: 10.43.0.10/32",
    "node-ip: [eth0, 192.0.2.1]",
    "node-ip: fe80::1%eth0",
    "node-external-ip: ''",
    "advertise-address: 192.0.2.1,2001:db8::1",
    "bind-address: 192.0.2.1:6443",
    "control-plane-resource-requests: {etcd-cpu: 500m}",
    "control-plane-resource-limits: etcd-cpu=1,",
    "control-plane-probe-configuration: etcd-startup-period-seconds=10s",
    "system-default-registry: https://registry.example.com",
    "pause-image: https://registry.example.com/pause:3.6",
]
VALID = [
    "etcd-snapshot-retention: '14'",
    "etcd-snapshot-retention: 0",
    "etcd-snapshot-retention: 5.0",
    "etcd-s3-timeout: 1h30m0.5s",
    "etcd-s3-timeout: 500ms",
    "etcd-s3-timeout: 0",
    "service-node-port-range: 1-65535",
    "service-node-port-range: 30000+2767",
    "service-node-port-range: ''",
    "cluster-cidr: 10.42.0.1/16,fd00:42::/56",
    "node-ip: [192.0.2.1, '2001:db8::1']",
    "node-ip: []",
    "bind-address: '::'",
    "advertise-address: ''",
    "control-plane-resource-requests: ['etcd-cpu=500m,etcd-memory=1Gi', kube-proxy-cpu=1]",
    "control-plane-probe-configuration: etcd-startup-period-seconds=10",
    "system-default-registry: registry.example.com:5000",
    "pause-image: pause:3.6",
]


def parse(line):
    files = [PrivateFile(CONFIG_PATH, line.encode())]
    return parse_settings(wetopi().control_planes[0], UnitSettings(service=None), files)


@pytest.mark.parametrize("line", INVALID)
def test_an_invalid_value_is_refused_unless_rke2_runs_with_it(line):
    startup = parse(line)
    (finding,) = check_values(startup, {})
    assert f"`{line.partition(':')[0]}`" in finding.observed
    assert CONFIG_PATH in finding.hint
    assert list(check_values(startup, startup.values)) == []


@pytest.mark.parametrize("line", VALID)
def test_a_valid_value_is_accepted(line):
    assert list(check_values(parse(line), {})) == []


def test_a_secret_that_yaml_joins_to_a_number_is_not_shown():
    (finding,) = check_values(parse("etcd-snapshot-retention: 5\n  Xq7vR2mZp9Lw4Kd8"), {})
    assert "Xq7v" not in finding


def test_every_syntax_belongs_to_a_setting_and_every_address_has_one():
    addresses = {key for key, form in FORMS.items() if form is Form.ADDRESSES}
    assert addresses <= SYNTAX_BY_KEY.keys() <= FORMS.keys()
