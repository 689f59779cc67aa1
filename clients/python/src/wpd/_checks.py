"""Checks of arguments. Each raises TypeError or ValueError, or returns its argument, a time in microseconds. Nodes check all else."""

from datetime import datetime, timedelta, timezone
from typing import TypeVar

T = TypeVar("T")

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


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


def duration(name: str, value: object) -> int:
    return integer(f"{name} in microseconds", instance(name, value, timedelta) // timedelta(microseconds=1), low=0, high=2**63 - 1)


def moment(name: str, value: object) -> int:
    time = instance(name, value, datetime)
    if time.utcoffset() is None:
        raise ValueError(f"{name} must have a time zone, as in datetime.now(timezone.utc)")
    return max((time - EPOCH) // timedelta(microseconds=1), 1)  # for a node, 0 is no time at all


def exclusive(name: str, **others: bool) -> None:
    for other, is_given in others.items():
        if is_given:
            raise ValueError(f"{name} cannot be combined with {other}")


def name(value: str) -> str:
    if not instance("a name", value, str):
        raise ValueError("a name must not be empty")
    return value


def text(name: str, value: str, bytes_max: int) -> str:
    size = len(instance(name, value, str).encode())
    if not 1 <= size <= bytes_max:
        raise ValueError(f"{name} must have 1 to {bytes_max} bytes, not {size}")
    return value
