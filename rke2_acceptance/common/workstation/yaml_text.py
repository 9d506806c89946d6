"""Lets PyYAML write the package's subclasses of `str`, which it refuses by default."""

from yaml.representer import Representer, SafeRepresenter


def dumped_as_text[T: str](cls: type[T]) -> type[T]:
    """Make PyYAML's dumpers write the class and its subclasses as plain strings."""
    for representer in (SafeRepresenter, Representer):
        representer.add_multi_representer(
            cls, lambda dumper, text: dumper.represent_str(str.__str__(text))
        )
    return cls
