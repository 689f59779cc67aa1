"""Turns the user's entries into messages.

A writer encodes its batches by hand. That takes a fraction of the time of building messages, and gives their exact size.
"""

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

from . import _checks as check
from ._generated import pb
from ._values import KEY_HEADER, NULL_HEADER, Headers, NewEntry, is_tombstone

T = TypeVar("T")

BATCH_ENTRIES_MAX = 1000
BATCH_BYTES_MAX = (1 << 20) - 32  # a request has 1 MiB, with its sequence and framing

_PLAIN_BYTES_MAX = BATCH_BYTES_MAX - 8  # its framing has 8 bytes
_FIELD_1 = b"\x0a"  # Entry.data
_FIELD_2 = b"\x12"  # StreamBatch.entries, and AppendStreamRequest.batch
_SEQUENCE = b"\x08"


class _Framed(bytes):
    """An element of StreamBatch.entries."""


def _header(name: object, value: object) -> pb.Header:
    text = check.instance("a header's name", name, str)
    data = check.binary(f"the value of header {text!r}", value)
    try:
        return pb.Header(key=text.encode(), value=data)  # type: ignore[arg-type]
    except UnicodeEncodeError:  # Entry.headers has escaped a name that is not UTF-8
        return pb.Header(binary_key=text.encode(errors="surrogateescape"), value=data)


def message(data: bytes, key: bytes | None, headers: Headers, tombstone: bool) -> pb.Entry:
    entry = pb.Entry(data=check.binary("an entry's data", data))
    if key is not None:
        entry.headers.add(key=KEY_HEADER, value=check.binary("an entry's key", key))
    for pair in headers.items() if isinstance(headers, Mapping) else headers:
        if not isinstance(pair, tuple | list) or len(pair) != 2:
            raise TypeError(f"headers must be a mapping, or pairs of a name and a value; got {pair!r} among them")
        entry.headers.append(_header(*pair))
    if tombstone and not is_tombstone(entry):
        entry.headers.add(key=NULL_HEADER, value=b"value")
        if not is_tombstone(entry):
            raise ValueError("a tombstone needs a key, and has no data")
    return entry


def _each(convert: Callable[[bytes, bytes | None, Headers, bool], T], entries: Iterable[bytes | NewEntry], count_max: int) -> list[T]:
    if isinstance(entries, bytes | bytearray | str | NewEntry):
        raise TypeError("entries must be a list of entries, not a single one")
    listed = list(entries)
    check.integer("the number of entries", len(listed), high=count_max)
    return [convert(e.data, e.key, e.headers, e.tombstone) if isinstance(e, NewEntry) else convert(e, None, (), False) for e in listed]


def messages(entries: Iterable[bytes | NewEntry], count_max: int) -> list[pb.Entry]:
    return _each(message, entries, count_max)


def _varint(number: int) -> bytes:
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def _check_size(what: str, size: int) -> None:
    if size > BATCH_BYTES_MAX:
        raise ValueError(f"{what} has {size} bytes with its encoding, but a writer sends at most {BATCH_BYTES_MAX}: see Log.append_value")


@functools.lru_cache(maxsize=8192)
def _plain_prefix(size: int) -> bytes:
    """Returns what precedes the data of an entry without headers."""
    inner = _FIELD_1 + _varint(size)
    return _FIELD_2 + _varint(len(inner) + size) + inner


def encode_entry(data: bytes, key: bytes | None, headers: Headers, tombstone: bool = False) -> bytes:
    """Returns an entry for encode_batch. A small one without headers stays as it is, because a copy would take most of the time."""
    if type(data) is bytes and key is None and headers == () and not tombstone and len(data) < _PLAIN_BYTES_MAX:
        return data
    body = message(data, key, headers, tombstone).SerializeToString()
    encoded = _Framed(_FIELD_2 + _varint(len(body)) + body)
    _check_size("the entry", len(encoded))
    return encoded


def _parts(entries: list[bytes]) -> list[bytes]:
    parts = [b""] * (2 * len(entries))
    parts[::2] = [b"" if type(entry) is _Framed else _plain_prefix(len(entry)) for entry in entries]
    parts[1::2] = entries
    return parts


def encode_entries(entries: Iterable[bytes | NewEntry]) -> list[bytes]:
    """Encodes entries that must fit into one batch."""
    encoded = _each(encode_entry, entries, BATCH_ENTRIES_MAX)
    if sum(map(len, encoded)) > BATCH_BYTES_MAX // 2:  # the framing of a smaller one fits anyway
        _check_size("the batch", sum(map(len, _parts(encoded))))
    return encoded


def encode_batch(sequence: int, entries: list[bytes]) -> bytes:
    """Returns an AppendStreamRequest."""
    head = _SEQUENCE + _varint(sequence)
    parts = _parts(entries)
    parts.insert(0, _FIELD_2 + _varint(len(head) + sum(map(len, parts))) + head)
    return b"".join(parts)
