"""Checks that a machine without image archives can reach the registry with RKE2's runtime image."""

import re
from collections.abc import Generator, Iterator
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.results import require_executed
from rke2_acceptance.components.nodes.private_files import build_root_request, quote_patterns
from rke2_acceptance.components.nodes.setting_keys import get_value, is_enabled
from rke2_acceptance.components.nodes.setting_values import reveal_value
from rke2_acceptance.components.nodes.yaml_file import (
    InvalidFileError,
    YamlMapping,
    parse_yaml_file,
)
from rke2_acceptance.operations.preflight.curl import fetch
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import HostCommand
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.operations.preflight.machines import Machine

_DOCKER_HUB: Final = "index.docker.io"
_ARCHIVE: Final = re.compile(r"(?m)\.(tar(\.(bz2|gz|lz4|zst))?|tbz|tgz|tzst)$")
# The credentials that a URL may have are matched only to drop them.
_URL: Final = re.compile(
    r"(?:(?P<scheme>https?)://)?(?:.*@)?"
    r"(?P<host>(?:[A-Za-z0-9][\w.-]*|\[[0-9a-fA-F:]+\])(?::\d{1,5})?)"
    r"(?P<path>/[\w./-]*)?",
    re.ASCII,
)
_REALM: Final = re.compile(rb'(?im)^www-authenticate: *bearer .*?realm="([ -~]+?)["?]')
_TLS_OPTIONS: Final = {"ca_file": "--cacert", "cert_file": "--cert", "key_file": "--key"}


def build_archive_request(cluster: Cluster, node: Node) -> HostCommand:
    """Return the request that lists the node's image archives."""
    directory = quote_patterns([f"{node.data_dir}/agent/images"])
    return build_root_request(cluster, node, f'for path in {directory}/*; do echo "$path"; done')


def check_registry(
    cluster: Cluster, machine: Machine, cluster_settings: ConfigValues
) -> Generator[Any, Any]:
    """Yield a finding unless the machine has an image archive, or one of its endpoints answers."""
    try:
        registries = parse_yaml_file(machine.registries)
    except InvalidFileError:
        # The rule for named files has reported it.
        return
    listing = yield build_archive_request(cluster, machine.node)
    if _ARCHIVE.search(require_executed(listing).text):
        return
    problems = []
    # RKE2 tries them in this order, and never contacts those after the first that works.
    for endpoint in list_endpoints(machine.settings, cluster_settings, registries):
        if not (problem := (yield from _try_endpoint(cluster, machine, endpoint, registries))):
            return
        problems.append(problem)
    yield Finding(
        "it has no image archive, and cannot reach a registry for RKE2's images",
        code="registry",
        details=problems or ["its settings name no valid registry"],
        # An installation for an air gap brings the archives with it.
        level=Level.FAIL if machine.host.is_installed else Level.WARN,
    )


def list_endpoints(
    settings: ConfigValues, cluster_settings: ConfigValues, registries: YamlMapping
) -> Iterator[re.Match[str]]:
    """Yield the mirrors of the runtime image's registry, and then that registry itself."""
    default = "registry.rancher.com" if is_enabled(cluster_settings, "prime") else _DOCKER_HUB
    registry = reveal_value(get_value(cluster_settings, "system-default-registry")) or default
    if image := reveal_value(get_value(settings, "runtime-image")):
        prefix = re.match(r"([^/]*[.:][^/]*|localhost)/", image)
        registry = prefix[1] if prefix else _DOCKER_HUB
    registry = registry.partition("/")[0]
    names = [registry, "*"]
    if registry in {"docker.io", _DOCKER_HUB}:
        registry = _DOCKER_HUB
        names = [_DOCKER_HUB, "docker.io", "*"]
    mirror = _get_mapping(_get_mapping(registries, "mirrors"), *names)
    listed = dict(mirror.entries).get("endpoint")
    urls = [url for url in listed if isinstance(url, str)] if isinstance(listed, list) else []
    if not (urls and is_enabled(settings, "disable-default-registry-endpoint")):
        urls.append(registry)
    return filter(None, map(_URL.fullmatch, urls))


def _get_mapping(parent: YamlMapping, *keys: str) -> YamlMapping:
    """Return the mapping below the first of the keys that has one, or else an empty one."""
    values = map(dict(parent.entries).get, keys)
    return next((value for value in values if isinstance(value, YamlMapping)), YamlMapping())


def _try_endpoint(
    cluster: Cluster, machine: Machine, endpoint: re.Match[str], registries: YamlMapping
) -> Query[str]:
    """Return why the registry or its token service does not answer, or "". No login is sent."""
    host = endpoint["host"]
    tls = _get_mapping(_get_mapping(_get_mapping(registries, "configs"), host, "*"), "tls")
    options = ["-k"] if tls.get_text("insecure_skip_verify") == "true" else []
    for key, option in _TLS_OPTIONS.items():
        if path := tls.get_text(key):
            options += [option, path]
    is_local = re.match(r"(localhost|127\.0\.0\.1)(:|$)", host)
    scheme = endpoint["scheme"] or ("http" if is_local else "https")
    response = yield from fetch(cluster, machine, f"{scheme}://{host}/v2/", "-i", *options)
    # A registry asks for a login with 401, so 403 and 407 come from something in front of it.
    if not 0 < response.status < 500 or response.status in {403, 407}:
        return f"{host}: {response.summary}"
    realm = _REALM.search(response.body)
    if service := realm and _URL.fullmatch(realm[1].decode()):
        url = f"{service['scheme'] or 'https'}://{service['host']}{service['path'] or ''}"
        response = yield from fetch(cluster, machine, url, "-I", *options)
        if not response.status:
            return f"{service['host']}, the token service of {host}: {response.summary}"
    return ""
