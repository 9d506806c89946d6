"""Pins the testinfra internals in use, so that an incompatible version fails by name."""

import inspect
from types import SimpleNamespace

import pytest
from testinfra import backend, plugin
from testinfra.backend.base import BaseBackend, CommandResult
from testinfra.host import Host
from testinfra.modules.base import Module
from testinfra.modules.file import File, GNUFile
from testinfra.modules.service import SystemdService
from testinfra.modules.socket import LinuxSocketSS, Socket
from testinfra.modules.sysctl import Sysctl
from testinfra.utils import ansible_runner
from testinfra.utils.ansible_runner import AnsibleRunner


@pytest.mark.parametrize(
    ("owner", "names"),
    [
        (plugin, "_testinfra_host host"),
        (backend, "parse_hostspec"),
        (BaseBackend, "parse_hostspec set_host get_hostname get_command get_sudo_command quote"),
        (BaseBackend, "HAS_RUN_ANSIBLE"),
        (Host, "__getattr__"),
        (SystemdService, "_has_systemd_suffix"),
        (LinuxSocketSS, "_command _iter_sockets"),
        (ansible_runner, "get_ansible_inventory is_empty_inventory"),
        (AnsibleRunner, "inventory get_runner get_hosts get_variables run_module"),
    ],
)
def test_testinfra_still_has_the_private_members(owner, names):
    assert not set(names.split()) - set(dir(owner))


@pytest.mark.parametrize(
    ("owner", "code"),
    [
        # If one of these calls changed, the suite's override would silently stop applying.
        (Module.get_module, '{"_host": _host}'),
        (Module.run_expect, "cls._host.run_expect("),
        (Module.check_output, "cls._host.check_output("),
        (BaseBackend.encoding.fget, "if self._encoding is None:"),
        (File.exists.fget, 'self.run_test("test -e %s"'),
        (File.is_symlink.fget, 'self.run_test("test -L %s"'),
        (File.contains, 'self.run_test("grep -qs '),
        (File._get_content, 'self.run_test("cat '),
        (GNUFile.md5sum.fget, 'self.check_output("md5sum %s | cut '),
        (GNUFile.sha256sum.fget, 'self.check_output("sha256sum %s | cut '),
        (Socket.is_listening.fget, "self._iter_sockets(True)"),
        (LinuxSocketSS._iter_sockets, "self.run(cmd, self._command)"),
        (Sysctl.__call__, 'self.check_output("%s -n %s", self._sysctl_command, name)'),
        (AnsibleRunner.inventory.func, "get_ansible_inventory(self.ansible_config, "),
        (plugin.pytest_generate_tests, '"_testinfra_host" in metafunc.fixturenames'),
    ],
    ids=lambda value: getattr(value, "__qualname__", ""),
)
def test_testinfra_still_calls_what_the_suite_overrides(owner, code):
    assert code in inspect.getsource(owner)


def test_a_command_result_still_takes_its_fields_in_this_order():
    result = CommandResult(SimpleNamespace(), 3, b"command", b"output", b"error")
    fields = (result.rc, result.command, result.stdout_bytes, result.stderr_bytes)
    assert fields == (3, b"command", b"output", b"error")


def test_run_module_still_takes_its_arguments_in_this_order():
    parameters = list(inspect.signature(AnsibleRunner.run_module).parameters)
    assert parameters[1:5] == ["host", "module_name", "module_args", "get_encoding"]
