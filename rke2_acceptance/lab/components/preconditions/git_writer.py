"""Writes a Git checkout directly, so that commits are reproducible and git need not run.

Real Git reads the result. The formats are gitformat-index(5), gitrepository-layout(5) and loose
objects.
"""

import hashlib
import struct
import zlib
from pathlib import Path

_AUTHOR = "Operator <operator@lab>"
_FIRST_COMMIT_EPOCH = 1788000000
_FILE_MODE, _DIRECTORY_MODE = 0o100644, 0o040000
_GIT_CONFIG = "[core]\n\trepositoryformatversion = 0\n\tfilemode = true\n\tbare = false"


class GitHistory:
    """A repository's reviewed branch, built from the message and new files of each commit."""

    def __init__(self, files_by_message: dict[str, dict[str, str]], required_commit: int) -> None:
        # The oldest commit comes first.
        self.commits: list[str] = []
        self._objects: dict[str, bytes] = {}
        self._files_by_commit: list[dict[str, bytes]] = []
        files, parent = dict[str, bytes](), ""
        for hour, (message, added) in enumerate(files_by_message.items()):
            files = files | {path: text.encode() for path, text in added.items()}
            signature, tree = (
                f"{_AUTHOR} {_FIRST_COMMIT_EPOCH + 3600 * hour} +0000",
                self._store_tree(files).hex(),
            )
            text = f"tree {tree}\n{parent}author {signature}\ncommitter {signature}\n\n{message}\n"
            self.commits.append(self._store_object("commit", text.encode()).hex())
            self._files_by_commit.append(files)
            parent = f"parent {self.commits[-1]}\n"
        # A checkout must contain this commit.
        self.required_commit = self.commits[required_commit]

    def check_out(self, folder: Path, state: str) -> None:
        """Write a clone of the main branch in the given state, or a correct one if it is empty."""
        head_index = {"behind": self.commits.index(self.required_commit) - 1, "unfilled": -2}.get(
            state, -1
        )
        texts = {"HEAD": "ref: refs/heads/main", "config": _GIT_CONFIG}
        texts["refs/heads/main"] = self.commits[head_index]
        if state != "unfetched":
            texts["refs/remotes/origin/main"] = self.commits[-2 if state == "unreviewed" else -1]
        files = {f".git/{name}": f"{text}\n".encode() for name, text in texts.items()}
        files[".git/index"] = self._build_index(self._files_by_commit[head_index])
        for digest, content in self._objects.items():
            files[f".git/objects/{digest[:2]}/{digest[2:]}"] = zlib.compress(content, 1)
        (folder / ".git/info").mkdir(parents=True, exist_ok=True)
        for path, content in (files | self._files_by_commit[head_index]).items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_bytes(content)

    def _store_tree(self, files: dict[str, bytes], prefix: str = "") -> bytes:
        """Store the files under the prefix as a tree object and return its binary digest."""
        entries = (
            path.removeprefix(prefix).partition("/") for path in files if path.startswith(prefix)
        )
        body = b""
        # Git sorts a directory as if its name ended with a slash.
        for name in sorted({first + slash for first, slash, _ in entries}):
            if name.endswith("/"):
                body += f"{_DIRECTORY_MODE:o} {name[:-1]}\0".encode() + self._store_tree(
                    files, prefix + name
                )
            else:
                body += f"{_FILE_MODE:o} {name}\0".encode() + self._store_object(
                    "blob", files[prefix + name]
                )
        return self._store_object("tree", body)

    def _store_object(self, kind: str, content: bytes) -> bytes:
        """Store a Git object and return its binary SHA-1 digest."""
        encoded = f"{kind} {len(content)}\0".encode() + content
        digest = hashlib.sha1(encoded, usedforsecurity=False).digest()
        self._objects[digest.hex()] = encoded
        return digest

    def _build_index(self, files: dict[str, bytes]) -> bytes:
        """Store the files as Git blobs and return the bytes of an index that lists them."""
        body = struct.pack(">4sII", b"DIRC", 2, len(files))
        for path, content in sorted(files.items()):
            # Timestamps of 0 make Git compare the file's content instead of trusting the index.
            entry = struct.pack(">10I", 0, 0, 0, 0, 0, 0, _FILE_MODE, 0, 0, len(content))
            entry += (
                self._store_object("blob", content) + struct.pack(">H", len(path)) + path.encode()
            )
            body += entry + b"\0" * (8 - len(entry) % 8)
        return body + hashlib.sha1(body, usedforsecurity=False).digest()
