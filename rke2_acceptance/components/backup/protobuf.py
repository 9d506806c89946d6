"""Locates the fields of a protobuf message, without a schema and without copying their content."""

from typing import Final

_VARINT: Final = 0
_LENGTH_DELIMITED: Final = 2
_FIXED_SIZES: Final = {1: 8, 5: 4}


def split_message(
    data: bytes, position: int = 0, end: int | None = None
) -> tuple[dict[int, int], dict[int, slice]]:
    """Return the message's integers, and where its strings and submessages are, by field number.

    Of a repeated field, the last occurrence is returned.

    Raises:
        ValueError: `data[position:end]` is not a complete message.
    """
    end = len(data) if end is None else end
    integers = {}
    spans = {}
    try:
        # This loop runs for each record of a database, so one-byte numbers are read in place.
        while position < end:
            tag = data[position]
            position += 1
            if tag > 0x7F:
                tag, position = _finish_varint(data, position, tag)
            wire_type = tag & 7
            if wire_type != _VARINT and wire_type != _LENGTH_DELIMITED:  # noqa: PLR1714
                position += _FIXED_SIZES[wire_type]
                continue
            value = data[position]
            position += 1
            if value > 0x7F:
                value, position = _finish_varint(data, position, value)
            if wire_type == _VARINT:
                integers[tag >> 3] = value
            else:
                spans[tag >> 3] = slice(position, position + value)
                position += value
    except LookupError:
        position = -1
    if position != end or 0 in integers or 0 in spans:
        raise ValueError("it is not a protobuf message")
    return integers, spans


def _finish_varint(data: bytes, position: int, first_byte: int) -> tuple[int, int]:
    """Return a long number whose first byte has been read, and the position after it."""
    value = first_byte & 0x7F
    for shift in (7, 14, 21, 28, 35, 42, 49, 56, 63):
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte <= 0x7F:
            return value, position
    raise ValueError("a number has more than 64 bits")


def get_bytes(data: bytes, *path: int) -> bytes:
    """Return the string or submessage at a path of field numbers. A missing one is empty."""
    span = slice(0, len(data))
    for number in path:
        _, spans = split_message(data, span.start, span.stop)
        span = spans.get(number, slice(0, 0))
    return data[span]


def list_bytes(data: bytes, *path: int) -> list[bytes]:
    """Return every occurrence of the repeated string or submessage at a path of field numbers."""
    message = get_bytes(data, *path[:-1])
    split_message(message)  # This raises if the loop below would run past the end.
    values = []
    position = 0
    while position < len(message):
        tag, position = _read_varint(message, position)
        if tag & 7 in _FIXED_SIZES:
            position += _FIXED_SIZES[tag & 7]
            continue
        length, position = _read_varint(message, position)
        if tag & 7 == _LENGTH_DELIMITED:
            if tag >> 3 == path[-1]:
                values.append(message[position : position + length])
            position += length
    return values


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    """Return the number at this position, and the position after it."""
    byte = data[position]
    return _finish_varint(data, position + 1, byte) if byte > 0x7F else (byte, position + 1)


def get_integer(data: bytes, *path: int) -> int:
    """Return the integer at a path of field numbers. A missing one is 0."""
    integers, _ = split_message(get_bytes(data, *path[:-1]))
    return integers.get(path[-1], 0)
