"""The last line of a failed container is quoted, but never with a credential."""

import pytest

from rke2_acceptance.operations.diagnosis.examination.last_line import quote_last_line
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_pod_log


@pytest.mark.parametrize(
    "text",
    [
        "/bin/ln: Already exists",
        "Nothing listens on 10.43.0.10:53 after 30s.",
        "/etc/cni/net.d is a file, not a directory",
        "DB_PASSWORD is not set",
        "The ConfigMap 'argocd-cmd-params' needs v1.2.3 or later",
    ],
)
def test_ordinary_words_are_quoted_whole(text):
    assert quote_last_line(["Starting up", text, ""]).quote == text


@pytest.mark.parametrize(
    ("log", "is_quoted"),
    [
        ("+ /bin/ln -s a b\n/bin/ln: Already exists", True),
        ("+ echo the disk is odd\nthe disk is odd\n+ exit 1", True),
        ("Installing the chart\n+ helm install", False),
        ("+ cat values.yaml\nadmin: plain words here", False),
        ("", False),
    ],
)
def test_a_traced_script_is_quoted_only_for_its_last_command(log, is_quoted):
    assert bool(quote_last_line(log.splitlines())) is is_quoted


@pytest.mark.parametrize(
    "token", ["q7Zr2xVb9LmT4kWp", "sunflower", "correct horse", "never-invalid-horse", "123456"]
)
@pytest.mark.parametrize(
    "form",
    [
        "AUTH {}",
        "sending AUTH default {}",
        'level=info msg="AUTH {}"',
        "+ redis-cli AUTH {}",
        "++ echo 'AUTH\n{}'",
        "+ echo AUTH {0}\nAUTH {0}\n+ exit 1",
        "08:00:00 + redis-cli AUTH {}",
    ],
)
def test_the_argument_of_auth_is_never_quoted(form, token):
    log = form.format(token).splitlines()
    lines = [quote_last_line(log), *reduce_pod_log(log, has_exited=True)]
    assert token.split()[-1] not in str([line.quote for line in lines if line])


@pytest.mark.parametrize(
    "text",
    [
        "sunflower",
        "auth sunflower",
        "the password for admin is sunflower",
        "running redis-cli -a sunflower ping",
        "starting with COLOR=tall sunflower",
        "+(start.sh:3): unlock sunflower",
        "unlocking with sunflower7",
        "unlocking with xKsunflowerQp",
        "unlocking with tall-sunflower-horse-staple",
        "connecting to redis://default:sunflower@redis now",
    ],
)
def test_other_credentials_are_masked(text):
    assert "sunflower" not in str(quote_last_line([text]))
