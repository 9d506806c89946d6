"""A look-up that answers "it does not exist" has run. Any other error remains one."""

import pytest

from rke2_acceptance.session.checks.lookups import omit_absences

NO_FILE = "ls: cannot access '/a/*': No such file or directory"
NO_POD = 'Error from server (NotFound): pods "a" not found'


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("ls /a/*", NO_FILE),
        ("sudo -n LC_ALL=C /bin/ls /a/* | grep -E 'b|c' | wc -l", NO_FILE),
        ("/opt/bin/kubectl --kubeconfig=/a get pod a -o name", NO_POD),
        ("KUBECONFIG=/a kubectl get pod/a --output=name -n b", NO_POD),
        ("dpkg -s a", "dpkg-query: package 'a' is not installed and no information is available"),
        ("dpkg -l a", "dpkg-query: no packages found matching a"),
        ("dpkg -s a", "Use dpkg --info (= dpkg-deb --info) to examine archive files."),
        ("which a", "/usr/bin/which: no a in (/usr/bin)"),
        (
            "systemctl is-enabled a",
            "Failed to get unit file state for a.service: No such file or directory",
        ),
        ("crontab -u root -l | grep a", "no crontab for root"),
    ],
)
def test_an_absence_is_an_answer(line, error):
    assert omit_absences(line, [error]) == []


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("cat /a", "cat: /a: No such file or directory"),
        ("ls /a/* | xargs cat", NO_FILE),
        ("cat $(ls /a/*)", NO_FILE),
        ("ls /b | grep -f /a", "grep: /a: No such file or directory"),
        ("ls /a", "ls: cannot access '/a': Input/output error"),
        ("kubectl get pod a -o json", NO_POD),
        ("kubectl get pod b -o name; kubectl logs a", NO_POD),
        ("kubectl get pdo -o name", 'error: the server doesn\'t have a resource type "pdo"'),
        ("systemctl is-enabled a", "Failed to connect to bus: No such file or directory"),
        ("dpkg -L a", "dpkg-query: package 'a' is not installed"),
    ],
)
def test_another_error_remains(line, error):
    assert omit_absences(line, [error]) == [error]
