"""The top layer of the lab with real pods: two releases, the bundled charts and every image."""

import hashlib
import re
import shutil
import tarfile
from pathlib import Path
from typing import Final

from machines import conda, dirs, gobuild, layer, tarballs, topology
from machines.cilium import directory as cilium_directory
from machines.cilium import images as cilium_images
from machines.commands import run_command
from machines.console import progress_step
from machines.guest import components
from machines.guest.real import registry
from machines.pods import programs, real_rke2
from machines.pods.images import ImageLayer, ImageStore
from machines.releases import collect_programs, list_pod_lab_versions

BUSYBOX_IMAGE: Final = "busybox:1.36"
"""The name under which the suite expects busybox. The program is Debian's static build."""
_SOURCE_DIR: Final = Path(__file__).parent
_RECIPE_PATTERNS: Final = (
    *("layer.py", "images.py", "real_rke2.py", "../cilium/images.py"),
    *("files/*", "charts/**/*.yaml"),
)
_RUNTIME_DIR: Final = Path(
    f"var/lib/rancher/rke2/data/{topology.POD_LAB_VERSION.replace('+', '-')}-0123456789ab/bin"
)
_RUNTIME_PROGRAMS: Final = (
    "usr/bin/containerd",
    "usr/bin/containerd-shim-runc-v2",
    "usr/bin/ctr",
    "usr/sbin/runc",
)
_RUNTIME_NAMES: Final = ("crictl", *(Path(path).name for path in _RUNTIME_PROGRAMS))
_IPTABLES_NAMES: Final = tuple(
    f"{family}tables{suffix}" for family in ("ip", "ip6") for suffix in ("", "-save", "-restore")
)


def build_pods_layer(image: Path, runtime_layer: Path) -> Path:
    """Assemble the layer unless it is cached, and return its directory.

    Raises:
        LabError: A program could not be built or installed.
    """
    target = dirs.get_cache_dir() / f"layer-pods-{_compute_cache_key(runtime_layer)}"
    if target.is_dir():
        return target
    paths = _collect_shared_programs()
    paths |= {Path(path).name: runtime_layer / path for path in _RUNTIME_PROGRAMS}
    releases = {version: collect_programs(version) for version in list_pod_lab_versions()}
    with dirs.build_atomically(target) as root, progress_step("writing the images"):
        layer.install_guest(root)
        for name in ("etcd", "etcdctl", "etcdutl", "helm-controller"):
            layer.link_program(paths[name], root / layer.LIBRARY_DIR / "bin" / name)
        for version, release in releases.items():
            directory = root / layer.RELEASES_DIR / version
            for name in release.keys() - {"rke2"}:
                layer.link_program(release[name], directory / name)
            # A tarball may be on another file system than the cache.
            shutil.copy(release["rke2"], directory)
        installed = root / layer.RELEASES_DIR / next(iter(releases))
        layer.link_program(installed / "rke2", root / "usr/local/bin/rke2")
        layer.link_program(installed / "kubectl", root / layer.KUBECTL_PATH)
        if tarballs.is_real_rke2():
            real_rke2.install_release(root)
        else:
            _install_runtime(root, paths | {"kubectl": installed / "kubectl"})
        if cilium := cilium_directory.get_cilium_dir():
            cilium_images.install_files(root, cilium, paths["helm"])
        charts = root / layer.LIBRARY_DIR / "charts"
        for chart in (_SOURCE_DIR / "charts").iterdir():
            pack_chart(chart, charts / f"{chart.name}.tgz")
        store = ImageStore(root / registry.DIRECTORY.relative_to("/"))
        _write_images(store, paths, releases, (runtime_layer, image), charts)
    return target


def pack_chart(directory: Path, path: Path) -> None:
    """Write the Helm chart in `directory` as an archive."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(path, "w:gz") as archive:
        archive.add(directory, arcname=directory.name)


def _install_runtime(root: Path, paths: dict[str, Path]) -> None:
    """Give the stand-in its killall, and the container runtime where RKE2 would extract it."""
    (root / "usr/local/bin/rke2-killall.sh").write_text(_read_script("rke2-killall.sh"))
    link = root / layer.RKE2_BIN_DIR
    for name in ("kubectl", *_RUNTIME_NAMES):
        layer.link_program(paths[name], link / name)
    (root / _RUNTIME_DIR).parent.mkdir(parents=True)
    link.rename(root / _RUNTIME_DIR)
    link.symlink_to("/" / _RUNTIME_DIR)


def _compute_cache_key(runtime_layer: Path) -> str:
    """Return a key that changes whenever anything in the layer changes."""
    release_keys = [layer.compute_cache_key(version) for version in list_pod_lab_versions()]
    recipe = (runtime_layer.name, release_keys, conda.HELM_PACKAGES, tarballs.list_tarballs())
    digest = hashlib.sha256(repr(recipe).encode())
    digest.update(gobuild.CONTROLLERS_MODULE.compute_cache_key().encode())
    digest.update(repr(cilium_directory.list_file_versions()).encode())
    for pattern in _RECIPE_PATTERNS:
        for path in sorted(_SOURCE_DIR.glob(pattern)):
            digest.update(path.read_bytes())
    return digest.hexdigest()[:16]


def _collect_shared_programs() -> dict[str, Path]:
    """Return the path of each program that is the same in both releases."""
    helm = conda.install_conda_packages(conda.HELM_PACKAGES) / "helm"
    modules = (gobuild.COREDNS_MODULE, gobuild.ETCD_MODULE, gobuild.CONTROLLERS_MODULE)
    return {"helm": helm} | gobuild.build_programs(modules)


def _write_images(
    store: ImageStore,
    paths: dict[str, Path],
    releases: dict[str, dict[str, Path]],
    system: tuple[Path, Path],
    charts: Path,
) -> None:
    """Write every image. `system` has the layers from which libraries are taken."""

    def add_programs(*names: str) -> dict[str, object]:
        files = {f"usr/local/bin/{name}": paths[name] for name in names}
        return store.add_layer(ImageLayer(files, directories={"tmp": 0o1777}))

    def add_script(name: str, files: dict[str, Path]) -> dict[str, object]:
        return store.add_layer(ImageLayer({f"usr/local/bin/{name}": _read_script(name), **files}))

    busybox = store.add_layer(_define_busybox_layer(system[0] / programs.STATIC_BUSYBOX))
    libraries = store.add_layer(_define_iptables_layer(system))
    store.add_image(BUSYBOX_IMAGE, [busybox])
    store.add_image(
        "rancher/mirrored-pause:*", [busybox], entrypoint=("sleep", "inf"), user="65535"
    )
    store.add_image(
        f"rancher/hardened-coredns:v{topology.COREDNS_VERSION}",
        [add_programs("coredns")],
        entrypoint=("coredns",),
    )
    store.add_image(
        "rancher/system-upgrade-controller:v0.20.1",
        [add_programs("system-upgrade-controller")],
        entrypoint=("system-upgrade-controller",),
        user="65534",
    )
    store.add_image(
        "rancher/klipper-helm:*",
        [busybox, libraries, add_script("helm-job", {"usr/local/bin/helm": paths["helm"]})],
        entrypoint=("helm-job",),
        user="1000",
    )
    # This is the name that system-upgrade-controller uses for the steps that cordon and drain.
    kubectl = ImageLayer({"usr/local/bin/kubectl": next(iter(releases.values()))["kubectl"]})
    store.add_image(
        "rancher/kubectl:v1.30.3",
        [busybox, libraries, store.add_layer(kubectl)],
        entrypoint=("kubectl",),
    )
    etcd = add_programs("etcd", "etcdctl")
    if tarballs.is_real_rke2():
        store.add_image("rancher/hardened-etcd:*", [etcd])
        tools = {name: paths[name] for name in _RUNTIME_NAMES}
        real_rke2.write_images(store, releases, tools, [busybox, libraries], charts)
    if cilium := cilium_directory.get_cilium_dir():
        cilium_images.write_images(store, cilium, system[1], [busybox, libraries])
    for version, release in releases.items():
        store.add_image(components.get_etcd_image(version), [etcd])
        store.add_image(components.get_kubernetes_image(version), [busybox, libraries])
        store.add_image(
            f"rancher/rke2-upgrade:{version.replace('+', '-')}",
            [busybox, add_script("upgrade", {"opt/rke2": release["rke2"]})],
            entrypoint=("upgrade",),
        )


def _define_busybox_layer(busybox: Path) -> ImageLayer:
    """Return a root file system like that of the stock busybox image."""
    applets = run_command([str(busybox), "--list"]).stdout.split()
    return ImageLayer(
        files={
            "bin/busybox": busybox,
            "etc/passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/home:/bin/false\n",
            "etc/group": "root:x:0:\nnobody:x:65534:\n",
        },
        links={f"bin/{name}": "busybox" for name in applets if name != "busybox"},
        directories={"home": 0o755, "root": 0o700, "run": 0o755, "tmp": 0o1777},
    )


def _define_iptables_layer(system: tuple[Path, Path]) -> ImageLayer:
    """Return iptables with its extensions and libraries, which also serve Kubernetes' programs."""
    runtime_layer, image = system
    files: dict[str, Path | str] = {
        "usr/sbin/xtables-nft-multi": runtime_layer / "usr/sbin/xtables-nft-multi"
    }
    for path in runtime_layer.glob("usr/lib/*/xtables/*.so"):
        files[str(path.relative_to(runtime_layer))] = path
    needed = re.compile(
        r"(ld-linux[\w-]*|lib(c|m|dl|pthread|resolv|mnl|nftnl|xtables|nfnetlink|netfilter_conntrack))"
        r"\.so\.\d+"
    )
    for root in (image, runtime_layer):
        for path in root.glob("usr/lib/*-linux-gnu/*.so.*"):
            if needed.fullmatch(path.name):
                files[str(path.relative_to(root))] = path
    links = {f"usr/sbin/{name}": "xtables-nft-multi" for name in _IPTABLES_NAMES}
    loader = next(Path("/", name) for name in files if "/ld-linux" in name)
    links |= {f"{directory}/{loader.name}": str(loader) for directory in ("lib", "lib64")}
    return ImageLayer(files, links)


def _read_script(name: str) -> str:
    """Return a script from `machines/pods/files`."""
    return (_SOURCE_DIR / "files" / name).read_text()
