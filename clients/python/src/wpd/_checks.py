"""Checks of arguments. Each returns its argument, or raises TypeError or ValueError."""

import re
from typing import TypeVar

T = TypeVar("T")

_LOG_NAME = re.compile(r"[A-Za-z0-9._/-]{1,255}")
_PARTITION = re.compile(r"~[0-9]+\Z")
_CURSOR_NAME = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,127}")


def instance(name: str, value: object, kind: type[T]) -> T:
    if not isinstance(value, kind):
        raise TypeError(f"{name} must be of type {kind.__name__}, not {type(value).__name__}")
    return value


def integer(name: str, value: object, low: int = 1, high: int = 2**64 - 1) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if not low <= value <= high:
        raise ValueError(f"{name} must be from {low} to {high}, not {value}")
    return value


def seconds(name: str, value: object) -> float:
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
    if not 0 < value <= 1e9:
        raise ValueError(f"{name} must be above 0 and at most 1e9 seconds, not {value}")
    return value


def binary(name: str, value: object) -> bytes:
    if not isinstance(value, bytes | bytearray | memoryview):
        hint = ": call its encode()" if isinstance(value, str) else ""
        raise TypeError(f"{name} must be bytes, not {type(value).__name__}{hint}")
    return bytes(value)


def log_name(name: str) -> str:
    valid = _LOG_NAME.fullmatch(instance("a log's name", name, str)) and not {"", ".", ".."} & set(name.split("/"))
    if not valid:
        raise ValueError(f"a log's name has 1 to 255 of A-Z a-z 0-9 . _ / -, and no part that is empty, '.' or '..'; got {name!r}")
    return name


def log_or_partition(name: str) -> str:
    """Also takes the name of a topic's partition, such as views~0."""
    log_name(_PARTITION.sub("", instance("a log's name", name, str)))
    return name


def cursor_name(name: str) -> str:
    if not _CURSOR_NAME.fullmatch(instance("a cursor's name", name, str)):
        raise ValueError(f"a cursor's name has 1 to 128 of A-Z a-z 0-9 . _ -, and does not begin with a dot; got {name!r}")
    return name


def text(name: str, value: str, bytes_max: int) -> str:
    size = len(instance(name, value, str).encode())
    if not 1 <= size <= bytes_max:
        raise ValueError(f"{name} must have 1 to {bytes_max} bytes, not {size}")
    return value
