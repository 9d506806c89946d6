"""The fastest safe YAML loader that is installed."""

from typing import Final

import yaml

FastSafeLoader: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
"""libyaml's safe loader where it is available, which is about ten times faster than PyYAML's."""
