"""A read-only image registry on the bastion, which serves the images that the lab has built.

It answers for the names that a release asks for. Settings such as `runtime-image` would pin
Kubernetes, so that installing another `rke2` would upgrade nothing and a rollback would roll
nothing back.
"""

from __future__ import annotations

import http.client
import json
import re
import shutil
from fnmatch import fnmatchcase
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING, Any, Final

from ..paths import LIBRARY

if TYPE_CHECKING:
    from collections.abc import Sequence

HOST_NAME: Final = "wetopi-ops01"
PORT: Final = 5000
DIRECTORY: Final = LIBRARY / "registry"
"""The blobs and manifests, named by their digests, and `tags.json`, which maps names to digests.

A name can have wildcards, because each release of RKE2 asks for other builds of its images.
"""
MANIFEST_TYPE: Final = "application/vnd.oci.image.manifest.v1+json"
_URL_PATTERN: Final = re.compile(r"/v2/(.+)/(manifests|blobs)/([\w:.-]+)(\?.*)?")


def run_registry(_: Sequence[str]) -> int:
    """Serve the images until the process is stopped."""
    ThreadingHTTPServer(("", PORT), _Handler).serve_forever()
    return 0


def _resolve_tag(repository: str, tag: str) -> str:
    """Return the digest of the image with this name, or an empty string."""
    name = f"{repository.removeprefix('library/')}:{tag}"
    tags: dict[str, str] = json.loads((DIRECTORY / "tags.json").read_text())
    return next((digest for pattern, digest in tags.items() if fnmatchcase(name, pattern)), "")


class _Handler(BaseHTTPRequestHandler):
    def do_HEAD(self) -> None:
        """Send the headers of a manifest or a blob."""
        self._serve(with_body=False)

    def do_GET(self) -> None:
        """Send a manifest or a blob."""
        self._serve(with_body=True)

    def _serve(self, *, with_body: bool) -> None:
        """Answer with the file that the URL names by tag or by digest, or with status 404."""
        if self.path.partition("?")[0] == "/v2/":
            self.send_response(http.client.OK)
            self.end_headers()
            return
        match = _URL_PATTERN.fullmatch(self.path)
        if match is None:
            self.send_error(http.client.NOT_FOUND)
            return
        repository, kind, reference, _ = match.groups()
        digest = reference if ":" in reference else _resolve_tag(repository, reference)
        path = DIRECTORY / digest.removeprefix("sha256:")
        if not digest.startswith("sha256:") or not path.is_file():
            self.send_error(http.client.NOT_FOUND)
            return
        content_type = MANIFEST_TYPE if kind == "manifests" else "application/octet-stream"
        self.send_response(http.client.OK)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(path.stat().st_size))
        self.send_header("Docker-Content-Digest", digest)
        self.end_headers()
        if with_body:
            with path.open("rb") as stream:
                shutil.copyfileobj(stream, self.wfile, 2**20)

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002 the base class's name
        """Log nothing."""
