"""The archives of what earlier releases offered and stored."""

import tarfile
from pathlib import Path

HERE = Path(__file__).parent


def extract(archive, directory):
    """Extract one of the archives into a directory, and return the directory."""
    with tarfile.open(HERE / archive) as opened:
        opened.extraction_filter = lambda member, _: member
        opened.extractall(directory)
    return directory
