"""The private Git repository: the bastion's checkout, served over HTTPS with a token."""

from collections.abc import Mapping
from typing import Final

from machines import ceph_routing, topology
from machines.argocd.programs import start_service
from machines.container import Container
from machines.pki import CertificateAuthority

HOST: Final = topology.BASTION.name
URL: Final = f"https://{HOST}/git/infrastructure.git"
USERNAME: Final = "argocd"
TOKEN: Final = "Wq5Jd8NcV2xKb7RtLm4Z"
"""An invented token. The stage searches the reports for it."""

_BASTION: Final = Container(topology.BASTION)
_SERVER_DIR: Final = "/srv/git"
_SERVER_CONFIG: Final = f"""\
server.modules = ("mod_openssl", "mod_auth", "mod_authn_file", "mod_alias", "mod_setenv", "mod_cgi")
server.bind = "{topology.BASTION.address}"
server.port = 443
server.username = "{topology.SSH_USER}"
server.document-root = "/nonexistent"
ssl.engine = "enable"
ssl.pemfile = "{_SERVER_DIR}/server.pem"
auth.backend = "plain"
auth.backend.plain.userfile = "{_SERVER_DIR}/users"
auth.require = ("/" => ("method" => "basic", "realm" => "Git", "require" => "valid-user"))
alias.url = ("/git" => "/usr/lib/git-core/git-http-backend")
setenv.set-environment = ("GIT_PROJECT_ROOT" => "{_SERVER_DIR}", "GIT_HTTP_EXPORT_ALL" => "1")
cgi.assign = ("" => "")
"""


def start_git_server() -> str:
    """Serve the checkout on the node LAN, and return the certificate of the server's CA."""
    authority = CertificateAuthority.create("git-ca")
    pair = authority.issue(HOST, dns=[HOST])
    _BASTION.write_file(f"{_SERVER_DIR}/server.pem", pair.certificate + pair.key, mode=0o600)
    _BASTION.write_file(f"{_SERVER_DIR}/users", f"{USERNAME}:{TOKEN}\n")
    _BASTION.write_file(f"{_SERVER_DIR}/lighttpd.conf", _SERVER_CONFIG)
    git_dir = f"{ceph_routing.CHECKOUT_DIR}/.git"
    link = f"{_SERVER_DIR}/infrastructure.git"
    _BASTION.check_output("ln", "-s", git_dir, link)
    # Git serves only a repository that its user owns.
    _BASTION.check_output("chown", "--no-dereference", topology.SSH_USER, link)
    start_service(_BASTION, "git-server", ["lighttpd", "-D", "-f", f"{_SERVER_DIR}/lighttpd.conf"])
    return authority.pair.certificate


def commit_files(message: str, files: Mapping[str, str]) -> None:
    """Write the files, whose paths are relative to the checkout, and commit them to `main`."""
    for path, content in files.items():
        _BASTION.write_file(f"{ceph_routing.CHECKOUT_DIR}/{path}", content)
    owner = f"{topology.SSH_USER}:"
    _BASTION.check_output("chown", "--recursive", owner, ceph_routing.CHECKOUT_DIR)
    ceph_routing.commit_paths(message, *files)


def get_head() -> str:
    """Return the newest commit."""
    return _BASTION.read_file(f"{ceph_routing.CHECKOUT_DIR}/.git/refs/heads/main").strip()
