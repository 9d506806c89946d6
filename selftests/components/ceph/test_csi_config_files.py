"""Tests that F2.pre reads the driver's files as Helm, kubectl and the driver do."""

import base64
import json
import random

import pytest
import yaml

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.ceph_cluster import NoAccess
from rke2_acceptance.components.ceph.csi.config_files import parse_csi_config_file
from rke2_acceptance.components.ceph.csi.settings import (
    CsiConfig,
    check_ceph_fits_settings,
    check_csi_config_complete,
    check_csi_monitors_match,
    list_config_warnings,
)
from selftests.components.world import wetopi

FSID = "6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64"
MONITOR = "192.168.96.10:6789"
VALUES = f"""\
csiConfig:
  - clusterID: {FSID}
    monitors:
      - {MONITOR}
"""
CLASS = f"""\
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: ceph-rbd}}
provisioner: rbd.csi.ceph.com
parameters:
  clusterID: {FSID}
  pool: kubernetes
"""
CLUSTER = wetopi()


def parse(values=VALUES, storage_class=CLASS):
    texts = {"values.yaml": values, "storageclass.yaml": storage_class}
    return CsiConfig(tuple((path, parse_csi_config_file(path, texts[path])) for path in texts))


def check(values=VALUES, storage_class=CLASS):
    """Return the verdict on the files, and the messages."""
    config = parse(values, storage_class)
    if failures := check_csi_config_complete(config) or check_csi_monitors_match(config, CLUSTER):
        return "FAIL", "; ".join(failures)
    warnings = list_config_warnings(config)
    return "WARN" if warnings else "PASS", "; ".join(warnings)


WORKING_VALUES = [
    VALUES.replace(FSID, f"&id {FSID}") + "storageClass: {create: true, clusterID: *id}",
    VALUES.replace("clusterID", "clusterId"),
    VALUES.replace(MONITOR, '"[v2:192.168.96.10:3300/0, v1:192.168.96.10:6789/0]"'),
    VALUES + "storageClass: {clusterID: <cluster-ID>}",
    VALUES + "monitors: [192.168.96.99]",
    VALUES + "a: &same 1\nb: &same 2\n---\n",
    VALUES + "# clusterID: <cluster-id>",
    VALUES + "# userKey: /etc/ceph/keyfile",
    "csiConfig: [{clusterID: <cluster-id>}]\n" + VALUES,
    f"base: &base {{monitors: [{MONITOR}]}}\ncsiConfig: [{{<<: *base, clusterID: {FSID}}}]",
    VALUES + f"    <<: [{{monitors: [{MONITOR}]}}, {{monitors: []}}]",
]
BROKEN_VALUES = [
    ("", "no list `csiConfig`"),
    ("- a", "not valid YAML at line 1"),
    (
        VALUES.replace("    monitors", "monitors"),
        "values.yaml:2 has an entry of `csiConfig` with no",
    ),
    (VALUES.replace("    monitors", "  monitors"), "not valid YAML at line 3"),
    (VALUES.replace("    monitors", "\tmonitors"), "not valid YAML at line 3"),
    (VALUES.replace("clusterID: ", "clusterID:\u00a0"), "no-break space (U+00A0) in line 2"),
    (VALUES.replace("csiConfig", "\u200bcsiConfig"), "csiConfig"),
    (VALUES + "a: \x1b", "not valid YAML at line 5"),
    (VALUES.replace("csiConfig", "csiconfig"), "no list `csiConfig`"),
    (VALUES.replace("- clusterID", "  clusterID"), "no list `csiConfig`"),
    (VALUES.replace("clusterID", "cluster"), "no clusterID"),
    (VALUES.replace(FSID, "1234"), "must be a string"),
    (VALUES.replace(FSID, "another"), "different clusterIDs"),
    (VALUES.replace(FSID, "{{ fsid }}"), "not valid YAML at line 2"),
    (VALUES.replace(FSID, "*missing"), "not valid YAML at line 2"),
    (VALUES.replace("- 192", "192"), "no list of monitors"),
    (VALUES.replace(MONITOR, f"[v1:{MONITOR}]"), "values.yaml:4 has a monitor that must be a"),
    (VALUES.replace(".10:", ".300:"), "not a valid HOST"),
    (VALUES.replace(".10:", ".1O:"), "not a valid HOST"),
    (VALUES.replace("6789", "67890"), "not a valid HOST"),
    (VALUES.replace("192", "tcp://192"), "not a valid HOST"),
    (VALUES + f"        - {MONITOR}", "not a valid HOST"),
    (VALUES + '      - "[v2:192.168.96.10:3300, v1:192.168.96.99:6789]"', "test: `192.168.96.99`"),
    (VALUES + "      - mon1.ceph.internal\n      - 192.168.96.99", "test: `192.168.96.99`"),
    (VALUES + "    <<: {monitors: []}", "no list of monitors"),
    (VALUES + "<<: text", "not valid YAML at line 5"),
    (VALUES + "null: 1", "not valid YAML at line 5"),
    (VALUES + "csiConfig: []", "no list `csiConfig`"),
    (VALUES + "<<<<<<< HEAD\na: 5\n=======\na: 3\n>>>>>>> main\n", "not valid YAML at line 5"),
    (VALUES + "secret: {create: true}", "never put the key there"),
    (VALUES + "storageClass: {create: true}", "no clusterID in `storageClass`"),
    ("logLevel: 5\n---\n" + VALUES, "only Helm 4"),
]


@pytest.mark.parametrize("values", WORKING_VALUES)
def test_values_that_work_pass(values):
    assert check(values) == ("PASS", "")


@pytest.mark.parametrize(("values", "message"), BROKEN_VALUES)
def test_values_that_do_not_work_fail(values, message):
    verdict, text = check(values)
    assert verdict == "FAIL"
    assert message in text


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (VALUES + '    rbd: {netNamespaceFilePath: "{{ .kubeletDir }}/net"}', "at line 5"),
        (VALUES + "commonLabels: {team: example}", "may still have a placeholder"),
        (VALUES.replace(MONITOR, "mon1.ceph.internal:6789"), "`mon1.ceph.internal`"),
        (VALUES.replace(MONITOR, '"[fd00::1]:6789"'), "`fd00::1`"),
        (VALUES + "  - {clusterID: second, monitors: [192.168.96.99]}", "`second`"),
        (VALUES + "externallyManagedConfigmap: true", "was not checked"),
    ],
)
def test_values_that_may_work_only_warn(values, message):
    verdict, text = check(values)
    assert verdict == "WARN"
    assert message in text


@pytest.mark.parametrize(
    ("storage_class", "verdict"),
    [
        (f"---\n# The class.\n---\n{CLASS}---\n", "PASS"),
        (
            json.dumps({"apiVersion": "v1", "kind": "List", "items": [yaml.safe_load(CLASS)]}),
            "PASS",
        ),
        (CLASS + '  encrypted: "true"', "PASS"),
        (CLASS + "  csi.storage.k8s.io/node-publish-secret-name: ${pvc.name}", "WARN"),
        (CLASS + "  encrypted: true", "FAIL"),
        (CLASS + "imageFeatures: layering", "FAIL"),
        (CLASS + 'allowVolumeExpansion: "true"', "FAIL"),
        (CLASS + "---\n[", "FAIL"),
        (CLASS + "---\nreclaimPolicy: Delete", "FAIL"),
        (CLASS + "---\n" + CLASS.replace(FSID, "another"), "FAIL"),
        (CLASS.replace("/v1", "/v1beta1"), "FAIL"),
        (CLASS.replace("clusterID", "clusterId"), "FAIL"),
        (CLASS.replace("  pool: kubernetes\n", ""), "FAIL"),
        (CLASS.replace("rbd.csi", "cephfs.csi"), "FAIL"),
    ],
)
def test_the_class_is_read_as_kubectl_reads_it(storage_class, verdict):
    assert check(VALUES, storage_class)[0] == verdict


@pytest.mark.parametrize("setting", [FSID, MONITOR, "kubernetes"])
@pytest.mark.parametrize("placeholder", ["<cluster-id>", "CHANGEME", "${FSID}", "your-fsid"])
def test_a_placeholder_in_a_setting_for_ceph_fails(setting, placeholder):
    _, text = check(VALUES.replace(setting, placeholder), CLASS.replace(setting, placeholder))
    assert "still has a placeholder" in text


@pytest.mark.parametrize("value", ['""', "''", "~", "null", '"" # fsid', ""])
def test_empty_cluster_ids_do_not_count_as_equal(value):
    _, text = check(VALUES.replace(FSID, value), CLASS.replace(FSID, value))
    assert text.count("an empty clusterID") == 2
    assert "an empty clusterID" in check(f"{VALUES}  - clusterID: {value}\n")[1]


def write_in_random_style(document, generator):
    """Return the document as YAML with random quoting, nesting, aliases, merges and line ends."""
    strings = {}

    def restyle(node):
        if isinstance(node, yaml.ScalarNode):
            node.style = generator.choice([None, None, "'", '"', "|", ">"])
            # A node that is used twice is written as an anchor and an alias.
            return generator.choice([node, strings.setdefault((node.tag, node.value), node)])
        node.flow_style = generator.random() < 0.3
        if isinstance(node, yaml.SequenceNode):
            node.value = [restyle(item) for item in node.value]
            return node
        node.value = [(restyle(key), restyle(value)) for key, value in node.value]
        generator.shuffle(node.value)
        merge_key = yaml.ScalarNode("tag:yaml.org,2002:merge", "<<")
        return generator.choice([node, node, yaml.MappingNode(node.tag, [(merge_key, node)])])

    text = yaml.serialize(
        restyle(yaml.compose(document)),
        indent=generator.randint(2, 6),
        width=generator.choice([20, 80]),
        explicit_start=generator.random() < 0.5,
        line_break=generator.choice(["\n", "\r\n"]),
    )
    return generator.choice(["", "\ufeff", "# clusterID: <cluster-id>\n"]) + text


@pytest.mark.parametrize(
    ("values", "verdict"),
    [
        (VALUES + f"storageClass: {{create: true, clusterID: {FSID}}}", "PASS"),
        (VALUES + "secret: {create: false, userKey: <the key>}", "PASS"),
        (VALUES + "commonLabels: {note: only an example of a label}", "WARN"),
        (VALUES + "secret: {create: false, userKey: an-Invented-key-4711}", "FAIL"),
        (VALUES + "      - '[v2:192.168.96.10:3300, v1:192.168.96.99:6789]'", "FAIL"),
        (VALUES.replace("    monitors", "monitors"), "FAIL"),
        (VALUES.replace(MONITOR, "<MONValue1>"), "FAIL"),
    ],
)
def test_the_verdict_does_not_depend_on_the_style(values, verdict):
    for seed in range(25):
        generator = random.Random(seed)
        texts = [write_in_random_style(text, generator) for text in (values, CLASS)]
        assert yaml.safe_load(texts[0]) == yaml.safe_load(values)
        assert check(*texts)[0] == verdict, texts


@pytest.mark.parametrize(
    "template",
    ['key: "%s', "key: *%s", "key: !%s! a", "%s\na: b", "a: b: %s", "key: <a> %s: \0", "%%%s\n---"],
)
def test_nothing_of_an_invalid_file_is_kept(template):
    key = "an-Invented-key-4711"
    config = parse(VALUES + template % key, CLASS + template % key)
    findings = check_csi_config_complete(config)
    assert ["is not valid YAML at line" in finding for finding in findings] == [True, True]
    assert key not in repr((config, findings))


EXCESSIVE_TEXTS = {
    "aliases": "a: &a [x]\n" + "a: &a [*a, *a, *a]\n" * 99,
    "merges": "a: &a {x: x}\n" + "a: &a {<<: [*a, *a, *a]}\n" * 99,
    # Some builds of libyaml report a syntax error from 1,000 brackets on.
    "flow nesting": "a: " + "[" * 900 + "]" * 900,
    "block nesting": "a:\n" + "- " * 100_000,
}


@pytest.mark.parametrize("name", EXCESSIVE_TEXTS)
def test_an_excessive_file_is_refused_but_still_searched_for_keys(name):
    values = VALUES + EXCESSIVE_TEXTS[name]
    with pytest.raises(InconclusiveError, match="more than 64 levels, or aliases"):
        check(values)
    assert "contains a Ceph key" in check(f"{values}\nuserKey: an-Invented-key-4711")[1]


@pytest.mark.parametrize(
    ("monitor", "verdict"),
    [
        ("192.168.96.x:6789", "FAIL"),
        ("192.168.96.l0", "FAIL"),
        ("x.x.x.x", "FAIL"),
        ("MON_IP:6789", "FAIL"),
        ("changeme1", "FAIL"),
        ("localhost", "FAIL"),
        ("v2:192.168.96.10:6789", "FAIL"),
        ("1.mon.ceph.internal:6789", "WARN"),
        ("CEPH-MON1", "WARN"),
        ("MON1:6789", "FAIL"),
        ("v2:MON-IP-2:3300", "FAIL"),
        ("MONValue1", "FAIL"),
        ("192.168.96.10,MONITOR2", "FAIL"),
        ("mon1:6789", "WARN"),
        ("MON1.ceph.internal", "WARN"),
        ("MONACO", "WARN"),
    ],
)
def test_a_mistyped_monitor_is_not_taken_for_a_dns_name(monitor, verdict):
    assert check(VALUES.replace(MONITOR, monitor))[0] == verdict


@pytest.mark.parametrize(
    ("line", "verdict"),
    [
        ("  csi.storage.k8s.io/provisioner-secret-name: REPLACE_WITH_SECRET", "FAIL"),
        ("  csi.storage.k8s.io/provisioner-secret-namespace: ${NAMESPACE}", "FAIL"),
        ("  csi.storage.k8s.io/provisioner-secret-namespace: ${pvc.namespace}", "WARN"),
        ("  csi.storage.k8s.io/provisioner-secret-namespace: kube-system", "PASS"),
        ("reclaimPolicy: delete", "FAIL"),
        ("reclaimPolicy: Delete", "PASS"),
    ],
)
def test_the_class_needs_a_valid_secret_name_and_reclaim_policy(line, verdict):
    assert check(storage_class=CLASS + line)[0] == verdict


@pytest.mark.parametrize(("port", "failures"), [("3300", 0), ("6798", 1)])
def test_without_a_login_the_port_must_match_the_inventory(port, failures):
    config = parse(VALUES.replace("6789", port))
    findings = check_ceph_fits_settings(NoAccess("there is no login"), config, CLUSTER)
    assert sum(finding.level == "FAIL" for finding in findings) == failures


INVENTED_KEY = "AQCAO7FqAAAAABAAbm90IGEgcmVhbCBrZXkhIQ=="


@pytest.mark.parametrize("template", ["# userKey: %s", "secret: {create: false, userKey: %s}"])
@pytest.mark.parametrize(
    ("value", "verdict"),
    [
        (f"AQ{'x' * 36}==", "PASS"),
        (f"AQ{'A' * 36}==", "PASS"),
        (f"{INVENTED_KEY[:16]}{'X' * 22}==", "PASS"),
        (base64.b64encode(f"AQ{'x' * 36}==".encode()).decode(), "PASS"),
        ("AQDxxxxxxxx==", "PASS"),
        ("AQD_REDACTED_==", "PASS"),
        ("AQ__YOUR_KEY_HERE__==", "PASS"),
        ("secret/ceph/k8s-csi", "PASS"),
        ("secret/ceph/userKey", "PASS"),
        ("kv2/ceph/userkey", "PASS"),
        ("stored-in-1password", "PASS"),
        ("base64-encoded", "PASS"),
        (INVENTED_KEY, "FAIL"),
        (f"{INVENTED_KEY[:-6]}xxxx==", "FAIL"),
        (base64.b64encode(INVENTED_KEY.encode()).decode(), "FAIL"),
    ],
)
def test_a_blanked_key_is_no_key(template, value, verdict):
    assert check(VALUES + template % value)[0] == verdict
