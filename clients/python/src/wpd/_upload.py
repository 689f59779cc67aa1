"""Sends snapshots and large values, from sources that may be readable only once."""

import contextlib
import sys
import threading
import weakref
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Iterator, Sequence
from typing import Any, Protocol, TypeVar, runtime_checkable

from . import _checks as check
from ._errors import UnavailableError
from ._generated import calls, pb
from ._method import Method, Response
from ._nodes import Nodes, Retry

PIECE_BYTES = 256 << 10


@runtime_checkable
class File(Protocol):
    def read(self, size: int, /) -> bytes: ...


Source = bytes | File | Iterable[bytes] | AsyncIterable[bytes]
Head = TypeVar("Head", pb.WriteSnapshotRequest, pb.AppendValueRequest)

# The sources that an upload has begun to read, by id. The rest of one would pass for the whole.
_used: weakref.WeakValueDictionary[int, object] = weakref.WeakValueDictionary()
_used_builtins: dict[int, object] = {}  # iterators such as map allow no weak reference
_used_lock = threading.Lock()


def _is_used(source: object) -> bool:
    return id(source) in _used or id(source) in _used_builtins


def _check_unused(source: object) -> None:
    if _is_used(source):
        raise ValueError("an earlier save or append has read from this source, which cannot be rewound: make a new one that has all bytes")


def _is_seekable(source: Any) -> bool:
    return not isinstance(source, AsyncIterable) and hasattr(source, "seekable") and source.seekable()


def _check_source(source: Any) -> None:
    """Also refuses a file that was just written. Its snapshot would be empty, and could replace a good one."""
    if isinstance(source, str) or not isinstance(source, File | Iterable | AsyncIterable):
        raise TypeError(f"source must be bytes, a binary file, or an iterable of bytes, not {type(source).__name__}")
    _check_unused(source)
    if _is_seekable(source) and (start := source.tell()):
        with _using(source):
            if not source.read(1):
                raise ValueError(f"source is a file that stands at its end, after {start} bytes: call seek(0) first")


@contextlib.contextmanager
def _using(source: Any) -> Iterator[None]:
    """Marks a source as used, until it is rewound. A sequence is read from its start each time, and needs no mark."""
    with _used_lock:
        _check_unused(source)
        start = source.tell() if _is_seekable(source) else None
        for key in list(_used_builtins):
            if sys.getrefcount(_used_builtins[key]) <= 2:  # only the dict and this argument refer to it
                del _used_builtins[key]
        if not isinstance(source, Sequence):
            (_used if type(source).__weakrefoffset__ else _used_builtins)[id(source)] = source
    try:
        yield
    finally:
        if start is not None:
            with contextlib.suppress(OSError, ValueError):  # it stays marked, so the next save says so
                source.seek(start)
                _used.pop(id(source), None)


async def _chunks(source: Source) -> AsyncIterator[bytes]:
    if isinstance(source, bytes | bytearray | memoryview):
        yield bytes(source)
    elif isinstance(source, AsyncIterable):
        async for chunk in source:
            yield chunk
    elif isinstance(source, File):
        while (chunk := source.read(PIECE_BYTES)) != b"":
            yield chunk
    else:
        for chunk in source:
            yield chunk


async def _requests(head: Head, source: Source) -> AsyncIterator[Head]:
    """Only the last request makes the upload count, so a source that fails stores nothing."""
    yield head
    piece = bytearray()
    async for chunk in _chunks(source):
        rest = memoryview(check.binary("a chunk of the source", chunk))
        while rest:
            room = PIECE_BYTES - len(piece)
            piece += rest[:room]
            rest = rest[room:]
            if len(piece) == PIECE_BYTES:
                yield type(head)(data=bytes(piece))
                piece.clear()
    yield type(head)(data=bytes(piece), last=True)


async def _attempt(retry: Retry, method: Method[Head, Response], head: Head, source: Source) -> Response:
    if _is_used(source):
        problem = "the source cannot be read twice, so call again with a new source"
        raise retry.verdict(UnavailableError(f"{retry.what}: {retry.cause}; {problem}"))
    with _using(source):
        return await retry.upload(method, _requests(head, source))


async def save_snapshot(nodes: Nodes, what: str, head: pb.WriteSnapshotRequest, source: Source) -> None:
    _check_source(source)
    retry = Retry(nodes, what, changes=True)

    async def attempt() -> None:
        if not isinstance(source, Sequence) and not _is_used(source):  # find a live node before the source is used up
            await nodes.ask(what, calls.HELLO, pb.HelloRequest())
        await _attempt(retry, calls.WRITE_SNAPSHOT, head, source)

    await retry.repeat(attempt)


async def append_value(nodes: Nodes, what: str, head: pb.AppendValueRequest, source: Source) -> int:
    """The value has a producer of its own. To open that again fences a broken attempt, and tells whether it has stored the value."""
    _check_source(source)
    retry = Retry(nodes, what, changes=True)
    opening = pb.OpenProducerRequest(log_id=head.log_id, generation=head.producer.generation)

    async def attempt() -> int:
        producer = await retry.call(calls.OPEN_PRODUCER, opening)
        if producer.last_sequence:
            return producer.last_lsn
        retry.in_doubt = False
        opening.producer_id = producer.producer_id
        generation = opening.generation or producer.generation
        head.producer.CopyFrom(
            pb.ProducerSequence(producer_id=producer.producer_id, epoch=producer.epoch, generation=generation, sequence=1)
        )
        return (await _attempt(retry, calls.APPEND_VALUE, head, source)).lsn

    return await retry.repeat(attempt)
