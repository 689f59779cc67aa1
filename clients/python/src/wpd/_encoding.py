"""Turns the user's entries into messages.

A writer encodes its batches by hand. That takes a fraction of the time of building messages, and gives their exact size.
"""

import functools
from collections.abc import Iterable, Mapping

from . import _checks as check
from ._generated import pb
from ._values import KEY_HEADER, Headers, NewEntry

BATCH_ENTRIES_MAX = 1000
BATCH_BYTES_MAX = (1 << 20) - 32  # a request has 1 MiB, with its sequence and framing

_FIELD_1 = b"\x0a"  # Entry.data
_FIELD_2 = b"\x12"  # StreamBatch.entries, and AppendStreamRequest.batch
_SEQUENCE = b"\x08"


def _header(name: object, value: object) -> pb.Header:
    text = check.instance("a header's name", name, str)
    data = check.binary(f"the value of header {text!r}", value)
    try:
        return pb.Header(key=text.encode(), value=data)  # type: ignore[arg-type]
    except UnicodeEncodeError:  # Entry.headers has escaped a name that is not UTF-8
        return pb.Header(binary_key=text.encode(errors="surrogateescape"), value=data)


def _message(data: bytes, key: bytes | None, headers: Headers) -> pb.Entry:
    entry = pb.Entry(data=check.binary("an entry's data", data))
    if key is not None:
        entry.headers.add(key=KEY_HEADER, value=check.binary("an entry's key", key))
    for pair in headers.items() if isinstance(headers, Mapping) else headers:
        if not isinstance(pair, tuple | list) or len(pair) != 2:
            raise TypeError(f"headers must be a mapping, or pairs of a name and a value; got {pair!r} among them")
        entry.headers.append(_header(*pair))
    return entry


def _listed(entries: Iterable[bytes | NewEntry], count_max: int) -> list[bytes | NewEntry]:
    if isinstance(entries, bytes | bytearray | str | NewEntry):
        raise TypeError("entries must be a list of entries, not a single one")
    listed = list(entries)
    check.integer("the number of entries", len(listed), high=count_max)
    return listed


def messages(entries: Iterable[bytes | NewEntry], count_max: int) -> list[pb.Entry]:
    return [_message(e.data, e.key, e.headers) if isinstance(e, NewEntry) else _message(e, None, ()) for e in _listed(entries, count_max)]


def _varint(number: int) -> bytes:
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def _check_size(what: str, size: int) -> None:
    if size > BATCH_BYTES_MAX:
        raise ValueError(f"{what} has {size} bytes with its encoding, but a writer sends at most {BATCH_BYTES_MAX} at once")


@functools.lru_cache(maxsize=8192)
def _plain_prefix(size: int) -> bytes:
    """Returns what precedes the data of an entry without headers."""
    inner = _FIELD_1 + _varint(size)
    prefix = _FIELD_2 + _varint(len(inner) + size) + inner
    _check_size("the entry", len(prefix) + size)
    return prefix


def encode_entry(data: bytes, key: bytes | None, headers: Headers) -> bytes:
    """Returns an entry as one element of StreamBatch.entries."""
    if type(data) is bytes and key is None and headers == ():
        return _plain_prefix(len(data)) + data
    body = _message(data, key, headers).SerializeToString()
    encoded = _FIELD_2 + _varint(len(body)) + body
    _check_size("the entry", len(encoded))
    return encoded


def encode_entries(entries: Iterable[bytes | NewEntry]) -> list[bytes]:
    """Encodes entries that must fit into one batch."""
    encoded = [
        encode_entry(e.data, e.key, e.headers) if isinstance(e, NewEntry) else encode_entry(e, None, ())
        for e in _listed(entries, BATCH_ENTRIES_MAX)
    ]
    _check_size("the batch", sum(map(len, encoded)))
    return encoded


def encode_batch(sequence: int, entries: list[bytes]) -> bytes:
    """Returns an AppendStreamRequest."""
    head = _SEQUENCE + _varint(sequence)
    size = len(head) + sum(map(len, entries))
    return b"".join([_FIELD_2, _varint(size), head, *entries])
