"""Existing testinfra files run unchanged: `testinfra_hosts`, skips and expected failures."""

import subprocess
import sys
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.transport.hostspecs import HostResolver, UnknownHostError
from selftests.session.suite import WETOPI, environment, log_lines

SERVERS = ["rke-cp01", "rke-cp02", "rke-cp03"]
MOLECULE = """
import os
import testinfra.utils.ansible_runner
runner = testinfra.utils.ansible_runner.AnsibleRunner(os.environ["MOLECULE_INVENTORY_FILE"])
testinfra_hosts = runner.get_hosts({group!r})
"""
SKIPS = """
testinfra_hosts = ["rke-cp01"]
def test_passes(host): assert host.file("/etc/hosts").exists
def test_skips(host): pytest.skip("servers only")
@pytest.mark.skipif(True, reason="not here")
def test_skipif(host): pass
@pytest.mark.xfail(reason="known bug")
def test_xfails(host): assert host.file("/none").exists
@pytest.mark.xfail
def test_xfails_in_a_command(host): host.check_output("false")
@pytest.mark.xfail(run=False)
def test_is_not_run(host): pass
@pytest.mark.xfail
def test_xpasses(host): assert True
"""


@pytest.fixture(scope="module")
def resolver():
    return HostResolver(load_inventory(Path(WETOPI)))


@pytest.mark.parametrize(
    ("spec", "names", "user"),
    [
        ("rke-cp01", ["rke-cp01"], None),
        ("cp01", ["rke-cp01"], None),
        ("10.72.0.21", ["rke-cp01"], None),
        ("rke-cp01.example.org", ["rke-cp01"], None),
        ("root@rke-cp01", ["rke-cp01"], "root"),
        ("ssh://ubuntu@rke-cp01:22", ["rke-cp01"], None),
        ("paramiko://deploy@rke-cp01", ["rke-cp01"], "deploy"),
        ("ssh://rke-cp01?sudo=true", ["rke-cp01"], "root"),
        ("ssh://rke-cp01?sudo=true&sudo_user=etcd", ["rke-cp01"], "etcd"),
        ("ansible://control_plane", SERVERS, None),
        ("ansible://rke-cp*", SERVERS, None),
    ],
)
def test_a_host_specification_names_inventory_hosts(resolver, spec, names, user):
    assert [(host.name, host.user) for host in resolver.resolve(spec)] == [(n, user) for n in names]


@pytest.mark.parametrize(
    "spec",
    ["instance", "local://", "docker://rke-cp01", "ansible://web", "ssh://a:hush@b", "ssh://[hush"],
)
def test_other_specifications_are_refused(resolver, spec):
    with pytest.raises(UnknownHostError) as raised:
        resolver.resolve(spec)
    assert "hush" not in str(raised.value)


@pytest.mark.thorough
def test_a_molecule_file_runs_without_molecule(folder):
    folder.write(
        MOLECULE.format(group="control_plane")
        + """
def test_a(host):
    assert host.ansible.get_variables()["inventory_hostname"] == host.check_output("hostname")
@pytest.mark.nodes("ops01")
def test_b(host): assert True
"""
    )
    assert folder.run("--lab").status == 0
    assert list(folder.verdicts) == [*(f"test_a[{n}]" for n in SERVERS), "test_b[wetopi-ops01]"]


@pytest.mark.thorough
def test_the_hosts_option_overrides_the_file_and_keeps_its_sudo(folder):
    folder.write("""
        testinfra_hosts = ["docker://instance?sudo=true"]
        def test_a(host): assert host.check_output("whoami") == "root"
    """)
    result = folder.run("--lab", "--hosts=cp02,ssh://rke-platform01")
    assert folder.verdicts == {"test_a[rke-cp02]": "PASS", "test_a[rke-platform01]": "PASS"}, result


@pytest.mark.external
def test_groups_aliases_and_variables_come_from_the_ansible_inventory(folder):
    hosts = "[db]\nprimary ansible_host=10.72.0.22 ansible_become=true port=5432\n"
    (folder.path / "hosts.ini").write_text(hosts)
    (folder.path / "vars.yml").write_text("answer: 42\n")
    folder.write(
        MOLECULE.format(group="db")
        + """
def test_a(host):
    assert host.check_output("whoami") == "root"
    assert host.ansible.get_variables()["port"] == 5432
    assert host.ansible("include_vars", "vars.yml")["ansible_facts"] == {"answer": 42}
"""
    )
    path = f"{Path(sys.executable).parent}:{environment()['PATH']}"
    result = folder.run("--lab", MOLECULE_INVENTORY_FILE="hosts.ini", PATH=path, LC_ALL="C.UTF-8")
    assert folder.verdicts == {"test_a[rke-cp02]": "PASS"}, result.text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("options", "skipped", "status"), [((), "UNKNOWN", 1), (("--allow-skips",), "DEFERRED", 0)]
)
def test_a_skip_or_an_expected_failure_never_passes(folder, options, skipped, status):
    folder.write(SKIPS)
    folder.write("pytest.importorskip('no_such_module')", "test_whole_file.py")
    result = folder.run("--lab", *options)
    assert result.status == status, result.text
    assert ("accept it with --allow-skips" in result.text) == bool(status)
    passed = {name for name, verdict in folder.verdicts.items() if verdict == "PASS"}
    assert passed == {"test_passes[rke-cp01]", "test_xpasses[rke-cp01]"}
    logged = [line["verdict"] for line in log_lines(folder.path / "reports") if "verdict" in line]
    assert sorted(logged) == sorted(["PASS"] * 2 + [skipped] * 6)
    assert "expected failure: known bug" in folder.outcomes["test_xfails[rke-cp01]"][1]


@pytest.mark.thorough
def test_allow_skips_does_not_accept_what_could_not_be_checked(folder):
    folder.write("""
        testinfra_hosts = ["rke-cp01"]
        def reachable(host):
            try: return host.get_host("rke-cp02").run("true").succeeded
            except Exception: return False
        @pytest.fixture(scope="module")
        def peer(host): reachable(host) or pytest.skip("no peer")
        @pytest.mark.xfail
        def test_a(host): assert host.get_host("rke-cp02").run("true").succeeded
        @pytest.mark.xfail
        def test_b(host): assert reachable(host)
        def test_c(host): reachable(host) or pytest.skip("no peer")
        def test_d(peer): pass
        def test_e(peer): pass
        @pytest.mark.xfail
        def test_f(host): assert host.run("smartctl").succeeded
        @pytest.mark.xfail
        def test_g(host): assert host.file("/var/lib/rancher/rke2/server/token").content
        def test_h(host, subtests):
            with subtests.test(): {}["key"]
            with subtests.test(): pytest.skip("later")
        @pytest.mark.xfail(strict=True)
        def test_i(host): assert True
        @pytest.mark.xfail(raises=KeyError)
        def test_j(host): assert False
    """)
    result = folder.run("--lab", "--allow-skips", faults=[{"ssh-refused": {"host": "rke-cp02"}}])
    assert result.status == 1
    assert list(folder.verdicts.values()) == ["UNKNOWN"] * 8 + ["FAIL"] * 2, folder.outcomes


@pytest.mark.thorough
def test_the_command_does_not_impose_strict_settings_or_the_cache_plugin(folder):
    folder.write("""
        testinfra_hosts = ["rke-cp01"]
        @pytest.mark.skip_in_prod
        @pytest.mark.xfail
        @pytest.mark.parametrize("value", [1, 1])
        def test_a(host, value): assert True
    """)
    command = [Path(sys.executable).parent / "rke2-acceptance", "-p", "no:cacheprovider"]
    process = subprocess.run(
        [*command, "--lab", "."],
        cwd=folder.path,
        env=environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    assert (process.returncode, "2 of 2 checks PASS" in process.stdout) == (0, True), process
