"""RKE2 versions, which can be compared with each other."""

import re
from dataclasses import dataclass
from functools import total_ordering
from typing import Final, Self

_VERSION: Final = re.compile(
    r"v(\d{1,4})\.(\d{1,4})\.(\d{1,4})(?:-rc([1-9]\d{0,3}))?[+-]rke2r(\d{1,4})", re.ASCII
)
_IMAGE_TAG: Final = re.compile(rf":({_VERSION.pattern})(?:[-@]|$)", re.ASCII)
_KUBERNETES_VERSION: Final = re.compile(r"v(\d{1,4})\.(\d{1,4})\.(\d{1,4})", re.ASCII)


def parse_kubernetes_version(text: str) -> tuple[int, ...] | None:
    """Return the numbers of a text that starts like `v1.36.4`, or None if it does not."""
    match = _KUBERNETES_VERSION.match(text)
    return tuple(map(int, match.groups())) if match else None


@total_ordering
@dataclass(frozen=True, slots=True)
class Rke2Version:
    """An RKE2 version, such as `v1.36.4+rke2r1` or `v1.36.4-rc2+rke2r1`.

    Attributes:
        revision: The N in `rke2rN`.
        candidate: The number of the release candidate, or None for a final release.
    """

    major: int
    minor: int
    patch: int
    revision: int
    candidate: int | None = None

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a version, also with `-` for `+` as in a Plan's status, or raise `ValueError`."""
        if (match := _VERSION.fullmatch(text)) is None:
            message = "expected an RKE2 version such as v1.36.4+rke2r1"
            raise ValueError(message)
        major, minor, patch, candidate, revision = match.groups()
        number = int(candidate) if candidate else None
        return cls(int(major), int(minor), int(patch), int(revision), number)

    @classmethod
    def from_image(cls, image: str) -> Self | None:
        """Return the version in a tag such as `:v1.36.3-rke2r1-build20260723`, if it has one."""
        match = _IMAGE_TAG.search(image)
        return cls.parse(match[1]) if match else None

    @property
    def kubernetes(self) -> str:
        """Return the Kubernetes version, such as `v1.36.4`."""
        return f"v{self.major}.{self.minor}.{self.patch}"

    def __str__(self) -> str:
        candidate = f"-rc{self.candidate}" if self.candidate else ""
        return f"{self.kubernetes}{candidate}+rke2r{self.revision}"

    def __lt__(self, other: Rke2Version) -> bool:
        return self._sort_key < other._sort_key

    @property
    def _sort_key(self) -> tuple[int, int, int, int, float]:
        """Return a key by which each `rke2rN` follows its own release candidates."""
        return self.major, self.minor, self.patch, self.revision, self.candidate or float("inf")
