"""Writes container images from local programs, in the layout that the lab's registry serves."""

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any, Final

from machines import layer
from machines.guest.real.registry import MANIFEST_TYPE

_PATH: Final = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True, slots=True)
class ImageLayer:
    """The content of one layer of an image.

    Attributes:
        files: The file on the host, or the text, for each path in the image.
        links: The target of each symbolic link.
        directories: The mode of each directory.
    """

    files: Mapping[str, Path | str]
    links: Mapping[str, str] = field(default_factory=dict)
    directories: Mapping[str, int] = field(default_factory=dict)

    def build_archive(self) -> bytes:
        """Return the layer as an uncompressed tar archive, in which every file is executable."""
        parents = {
            str(parent): 0o755
            for path in (*self.files, *self.links)
            for parent in PurePosixPath(path).parents[:-1]
        }
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for path, mode in sorted({**parents, **self.directories}.items()):
                archive.addfile(_build_entry(path, tarfile.DIRTYPE, mode))
            for path, source in self.files.items():
                content = source.read_bytes() if isinstance(source, Path) else source.encode()
                entry = _build_entry(path, tarfile.REGTYPE, 0o755)
                entry.size = len(content)
                archive.addfile(entry, io.BytesIO(content))
            for path, target in self.links.items():
                entry = _build_entry(path, tarfile.SYMTYPE, 0o777)
                entry.linkname = target
                archive.addfile(entry)
        return buffer.getvalue()


class ImageStore:
    """A directory of blobs that are named by their digests, with a file that lists the tags."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._tags: dict[str, str] = {}
        directory.mkdir(parents=True)

    def add_layer(self, content: ImageLayer) -> dict[str, Any]:
        """Store a layer and return its descriptor, which several images can share."""
        return self._add_blob(content.build_archive(), "application/vnd.oci.image.layer.v1.tar")

    def add_image(
        self,
        name: str,
        layers: Sequence[dict[str, Any]],
        *,
        entrypoint: Sequence[str] = (),
        user: str = "",
    ) -> None:
        """Store an image with these layers, from the bottom up, under the name `repository:tag`."""
        settings = {"Env": [_PATH], "User": user, "Entrypoint": list(entrypoint)}
        config = {
            "architecture": layer.ARCHITECTURE,
            "os": "linux",
            "config": settings if entrypoint else settings | {"Cmd": ["sh"]},
            "rootfs": {"type": "layers", "diff_ids": [entry["digest"] for entry in layers]},
            # Images with the same content would otherwise be one image with several names.
            "author": name,
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": self._add_blob(
                json.dumps(config).encode(), "application/vnd.oci.image.config.v1+json"
            ),
            "layers": list(layers),
        }
        self._tags[name] = self._add_blob(json.dumps(manifest).encode(), MANIFEST_TYPE)["digest"]
        (self._directory / "tags.json").write_text(json.dumps(self._tags, indent=2) + "\n")

    def _add_blob(self, content: bytes, media_type: str) -> dict[str, Any]:
        """Store a blob and return its descriptor."""
        digest = hashlib.sha256(content).hexdigest()
        (self._directory / digest).write_bytes(content)
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(content)}


def _build_entry(path: str, kind: bytes, mode: int) -> tarfile.TarInfo:
    """Return the header of an archive's entry that belongs to root."""
    entry = tarfile.TarInfo(path)
    entry.type = kind
    entry.mode = mode
    return entry
