"""Chooses and verifies the files of a release in the directory that `--artifacts` names."""

import hashlib
import re
import tarfile
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import Finding, Fix

_RELEASES_URL: Final = "https://github.com/rancher/rke2/releases/tag"
_MAX_CHECKSUM_BYTES: Final = 1 << 20
_MAX_BINARY_BYTES: Final = 512 << 20
_COMBINED_SETS: Final = ("core", "canal")
"""The archive `rke2-images` has these sets of images."""


@dataclass
class Artifacts:
    """A directory with files of one release. Its methods raise `OSError` if one is unreadable.

    Attributes:
        chosen: The names of the files that are needed, whether or not they exist.
    """

    directory: Path
    version: str
    chosen: set[str] = field(default_factory=set)

    def choose_tarball(self, architecture: str) -> list[str]:
        """Return the names of the checksums and of the tarball."""
        names = [f"sha256sum-{architecture}.txt", f"rke2.linux-{architecture}.tar.gz"]
        self.chosen.update(names)
        return names

    def choose_images(self, architecture: str, image_sets: Iterable[str]) -> list[str]:
        """Return the names of the checksums, and of the archives with the core and these sets."""
        # No file name has the version. The tarball shows to which release the checksums belong.
        checksum_file, _ = self.choose_tarball(architecture)
        names = [checksum_file]
        published = self._read_checksums(architecture)
        for image_set in ("core", *image_sets):
            stems = ["rke2-images"] if image_set in _COMBINED_SETS else []
            stems.append(f"rke2-images-{image_set}")
            candidates = [
                f"{stem}.linux-{architecture}.tar.{ending}"
                for stem in stems
                for ending in ("zst", "gz")
            ]
            existing = [name for name in candidates if (self.directory / name).is_file()]
            # If a release has no archive for a chart, then its core archive has those images.
            if existing or image_set == "core" or published.keys() & candidates:
                names.append((existing or candidates)[0])
        self.chosen.update(names)
        return list(dict.fromkeys(names))

    def choose_package(self, package: str, suffix: str) -> str:
        """Return the name of an RPM, whose suffix is like `el9.x86_64`."""
        version = re.sub("[+-]", "~", self.version.removeprefix("v"))
        # GitHub replaces the tilde in the name of a download with a dot.
        version_pattern = "[~.]".join(map(re.escape, version.split("~")))
        pattern = rf"{package}-{version_pattern}-[0-9]+\.{re.escape(suffix)}\.rpm"
        names = (path.name for path in self.directory.iterdir())
        matching = [name for name in names if re.fullmatch(pattern, name)]
        name = max(matching, default=f"{package}-{version}-0.{suffix}.rpm")
        self.chosen.add(name)
        return name

    def check_chosen_files(self) -> Iterator[Finding]:
        """Yield a finding for chosen files that are missing, damaged or of another release."""
        hint = Fix(f"get the release's files from {_RELEASES_URL}/{quote(self.version)}")
        names = sorted(self.chosen)
        if missing := [name for name in names if not (self.directory / name).is_file()]:
            advice: list[str] = [hint]
            if any(name.endswith(".rpm") for name in missing):
                advice.append("get the RPMs from RKE2's package repository")
            if any(name.startswith("rke2-images") for name in missing):
                advice.append('if your registry has the images, add `--accept="unstaged: REASON"`')
            observed = f"{self.directory} lacks {', '.join(missing)}"
            yield Finding(observed, hint=Fix("\n".join(advice)))
            return
        for name in names:
            # An RPM has its own digests, which the node verifies.
            if not (match := re.search(r"\.linux-(\w+)\.tar", name)):
                continue
            path = self.directory / name
            with path.open("rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            if digest != self._read_checksums(match[1]).get(name):
                yield Finding(f"{path} does not match sha256sum-{match[1]}.txt", hint=hint)
            elif name.startswith("rke2.") and not _has_version(path, self.version):
                yield Finding(f"{path} has no binary of RKE2 {self.version}", hint=hint)

    def _read_checksums(self, architecture: str) -> dict[str, str]:
        """Return the SHA-256 of each file of the release, by name."""
        path = self.directory / f"sha256sum-{architecture}.txt"
        if not path.is_file():
            return {}
        with path.open("rb") as file:
            text = file.read(_MAX_CHECKSUM_BYTES).decode(errors="replace")
        rows = re.findall(r"(?m)^([0-9a-f]{64}) [ *](?:\S*/)?(\S+)", text)
        return {name: digest for digest, name in rows}


def _has_version(tarball: Path, version: str) -> bool:
    """Return whether the tarball's binary contains the version. Only the nodes can run it."""
    try:
        with tarfile.open(tarball, "r:gz") as archive:
            binary = archive.extractfile("bin/rke2")
            return binary is not None and version.encode() in binary.read(_MAX_BINARY_BYTES)
    except KeyError, EOFError, tarfile.TarError, zlib.error:
        return False
