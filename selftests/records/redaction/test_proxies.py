"""The passwords in a proxy's variable and in a template for containerd."""

import pytest

from rke2_acceptance.cluster.queries import secrets
from rke2_acceptance.cluster.queries.secrets import find_proxy_logins, split_proxy
from rke2_acceptance.components.nodes import passwords
from rke2_acceptance.components.nodes.private_files import PrivateFile

PASSWORD = "wintercherryriver"


@pytest.mark.parametrize(
    ("value", "address"),
    [
        (f"http://robot:{PASSWORD}@proxy.example:3128/", "http://proxy.example:3128"),
        (f"robot:{PASSWORD}@[2001:db8::1]:3128", "[2001:db8::1]:3128"),
        (f"proxy.example:3128:robot:{PASSWORD}", ""),
        (f"http://proxy.example:3128:robot:{PASSWORD}", ""),
        (f"proxy.example:3128@robot:{PASSWORD}", ""),
        (f"robot:{PASSWORD}:proxy.example:3128", ""),
        (f"http://robot:{PASSWORD}", ""),
    ],
)
def test_only_the_address_of_a_proxy_can_be_shown(value, address):
    assert split_proxy(value)[0] == address
    assert ("robot", PASSWORD) in list(find_proxy_logins(value))


@pytest.mark.parametrize("password", ["winter@cherryriver", "winter@cherry:2024"])
@pytest.mark.parametrize("start", ["proxy.example:3128:", "http://proxy.example:3128:"])
def test_the_end_of_a_password_is_not_taken_for_the_host(start, password):
    value = f"{start}robot:{password}"
    assert split_proxy(value)[0] == ""
    assert ("robot", password) in list(find_proxy_logins(value))


@pytest.mark.parametrize("value", ["http://proxy.example:3128", "proxy", "[::1]:80", ""])
def test_a_proxy_without_a_login_has_no_password(value):
    assert not list(find_proxy_logins(value))


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (f"  password = {PASSWORD}", True),
        (f'configs."a.example".auth.password = {PASSWORD}', True),
        ("{{ if .Mirror }}password = " + PASSWORD + "{{ end }}", True),
        (f'  "https://robot:{PASSWORD}@mirror.example",', True),
        ('password = "{{ $v.Auth.Password }}"', False),
        (f'auth = {{ username = "robot", password = "{PASSWORD}" }}', True),
        ('Authorization = ["Basic cm9ib3Q6d2ludGVyY2hlcnJ5cml2ZXI="]', True),
        ('{{ if $v.Auth.Password }}password = {{ printf "%q" $v.Auth.Password }}{{end}}', False),
    ],
)
def test_the_passwords_that_a_template_spells_out_are_registered(line, expected, monkeypatch):
    registered = []
    for module in (passwords, secrets):
        monkeypatch.setattr(module, "register_password", lambda text, _: registered.append(text))
    passwords.register_template_passwords(PrivateFile("config.toml.tmpl", line.encode()))
    assert registered == ([PASSWORD] if expected else [])
