"""The container images that the lab models, with their programs and default commands.

A program that exists only in containers is an async function `name(call, pod)` in `components/`,
listed in `container_programs`. An image that is not listed here has no programs.
"""

from dataclasses import dataclass, field

_COMMON_PROGRAMS = (
    "cat date echo env false grep head hostname id ls printf sleep sync tail test true wc"
)
_SHELL_PROGRAMS = {"/bin/sh": "dash"} | {f"/bin/{name}": name for name in _COMMON_PROGRAMS.split()}


@dataclass(frozen=True, slots=True)
class Image:
    """The programs and the behaviour of a container image."""

    # Maps a path in the image to the host program that emulates it.
    programs: dict[str, str] = field(default_factory=dict)
    # Maps a program's name to the function that emulates it, as `component.module.function`.
    container_programs: dict[str, str] = field(default_factory=dict)
    # The command for a pod that specifies none. Empty means a server that runs forever.
    default_command: tuple[str, ...] = ()
    # The TCP ports that the server listens on, each with its response body for a GET.
    content_by_port: dict[int, bytes] = field(default_factory=dict)
    # The user that the image runs as unless the pod chooses one.
    user_id: int = 0
    # The directories of root in which the default command writes, each with the error with which
    # it exits if it runs as another user and no volume is mounted there.
    errors_by_directory: dict[str, str] = field(default_factory=dict)


_NGINX_ERROR = "nginx: [emerg] {} failed (13: Permission denied)"
_NGINX_WELCOME_PAGE = (
    b"<!DOCTYPE html>\n<html>\n<head>\n<title>Welcome to nginx!</title>\n</head>\n</html>\n"
)
# Keyed by the last part of the repository name, so that images from a mirror match too.
IMAGES = {
    "alpine-curl": Image(_SHELL_PROGRAMS),
    "busybox": Image(
        _SHELL_PROGRAMS,
        container_programs={
            "httpd": "network.programs.run_httpd",
            "nslookup": "pods.in_container.run_busybox_nslookup",
            "timeout": "network.programs.run_timeout",
            "wget": "pods.in_container.run_busybox_wget",
        },
        default_command=("sh",),
    ),
    "cilium": Image(
        container_programs={
            "cilium-health": "cilium.health.run_cilium_health",
            "cilium-dbg": "cilium.settings.run_cilium_dbg",
            "grep": "cilium.settings.run_grep",
        }
    ),
    "json-mock": Image(_SHELL_PROGRAMS),
    "jessie-dnsutils": Image(
        _SHELL_PROGRAMS,
        container_programs={"nslookup": "pods.in_container.run_bind_nslookup"},
        default_command=("sh",),
    ),
    "nginx": Image(
        _SHELL_PROGRAMS,
        content_by_port={80: _NGINX_WELCOME_PAGE},
        errors_by_directory={
            "/var/cache/nginx": _NGINX_ERROR.format('mkdir() "/var/cache/nginx/client_temp"'),
            "/run": _NGINX_ERROR.format('open() "/run/nginx.pid"'),
        },
    ),
    "nginx-unprivileged": Image(
        _SHELL_PROGRAMS, content_by_port={8080: _NGINX_WELCOME_PAGE}, user_id=101
    ),
    # The etcd image has etcd and etcdctl and no shell, env or ls (handbook 3.2).
    "hardened-etcd": Image(container_programs={"etcdctl": "etcd.etcdctl.run_etcdctl_in_pod"}),
    "pause": Image(user_id=65535),
}


def find_image(reference: str) -> Image | None:
    """Return the image for this reference, or None if the lab does not model it."""
    name = reference.partition("@")[0].rpartition("/")[2].partition(":")[0]
    return IMAGES.get(name.removeprefix("mirrored-cilium-"))
