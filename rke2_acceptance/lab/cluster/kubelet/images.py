"""The container images that the lab has: what is in them, and what they run by themselves.

A program that only containers have is an async function `name(call, pod)` of a family file of
a subject, listed in `plays`. A container whose image is not listed has nothing the lab knows.
"""

from dataclasses import dataclass, field

_COMMON_PROGRAMS = (
    "cat date echo env false grep head hostname id ls printf sleep sync tail test true wc"
)
_SHELL_PROGRAMS = {"/bin/sh": "dash"} | {f"/bin/{name}": name for name in _COMMON_PROGRAMS.split()}


@dataclass(frozen=True, slots=True)
class Image:
    """What is in an image."""

    # Path to the program of the lab's hosts that plays it as well.
    programs: dict[str, str] = field(default_factory=dict)
    # Name of a program, and the function that plays it: `subject.file.function`.
    container_programs: dict[str, str] = field(default_factory=dict)
    # What it runs when the pod names nothing; nothing is a server that runs for ever.
    default_command: tuple[str, ...] = ()
    # TCP ports that this server listens on, and what it answers to a GET.
    content_by_port: dict[int, bytes] = field(default_factory=dict)


_NGINX_WELCOME_PAGE = (
    b"<!DOCTYPE html>\n<html>\n<head>\n<title>Welcome to nginx!</title>\n</head>\n</html>\n"
)
# By the last part of the repository, so that a mirror's image is the same one.
IMAGES = {
    "alpine-curl": Image(_SHELL_PROGRAMS),
    "busybox": Image(
        _SHELL_PROGRAMS,
        container_programs={
            "nslookup": "pods.nslookup.run_busybox_nslookup",
            "wget": "pods.wget.run_busybox_wget",
        },
        default_command=("sh",),
    ),
    "cilium": Image(container_programs={"cilium-health": "cilium.health.run_cilium_health"}),
    "json-mock": Image(_SHELL_PROGRAMS),
    "jessie-dnsutils": Image(
        _SHELL_PROGRAMS,
        container_programs={"nslookup": "pods.nslookup.run_bind_nslookup"},
        default_command=("sh",),
    ),
    "nginx": Image(_SHELL_PROGRAMS, content_by_port={80: _NGINX_WELCOME_PAGE}),
    # The etcd image has etcd and etcdctl and no shell, env or ls (handbook 3.2).
    "hardened-etcd": Image(container_programs={"etcdctl": "etcd.etcdctl.run_etcdctl_in_pod"}),
    "pause": Image(),
}


def find_image(reference: str) -> Image | None:
    """The image of that reference; None if the lab has none of that name."""
    name = reference.partition("@")[0].rpartition("/")[2].partition(":")[0]
    return IMAGES.get(name)
