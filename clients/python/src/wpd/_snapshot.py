"""Snapshots, as streams of bytes."""

import contextlib
import sys
import threading
import weakref
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Iterator, Sequence
from typing import Any, Protocol, runtime_checkable

from . import _checks as check
from ._download import Download
from ._errors import Failure, UnavailableError, WpdError, refusal, unknown_outcome
from ._generated import calls, pb
from ._nodes import Nodes, Retry
from ._runtime import Node
from ._values import Position

PIECE_BYTES = 256 << 10


@runtime_checkable
class File(Protocol):
    def read(self, size: int, /) -> bytes: ...


Source = bytes | File | Iterable[bytes]

# The sources that a save has begun to read, by id. The rest of one would pass for a whole snapshot.
_used: weakref.WeakValueDictionary[int, object] = weakref.WeakValueDictionary()
_used_builtins: dict[int, object] = {}  # iterators such as map allow no weak reference
_used_lock = threading.Lock()


def _is_used(source: object) -> bool:
    return id(source) in _used or id(source) in _used_builtins


def _check_unused(source: object) -> None:
    if _is_used(source):
        raise ValueError("an earlier save has read from this source, which cannot be rewound: make a new one from the whole state")


def _is_seekable(source: Any) -> bool:
    return not isinstance(source, AsyncIterable) and hasattr(source, "seekable") and source.seekable()


def _check_not_at_end(file: Any) -> None:
    """Refuses a file that was just written. Its snapshot would be empty, and could replace a good one."""
    start = file.tell()
    if start == 0:
        return
    with _using(file):
        at_end = not file.read(1)
    if at_end:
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


async def _chunks(source: Source | AsyncIterable[bytes]) -> AsyncIterator[bytes]:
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


async def _requests(head: pb.WriteSnapshotRequest, source: Source | AsyncIterable[bytes]) -> AsyncIterator[pb.WriteSnapshotRequest]:
    """Only the last request makes the snapshot count, so a source that fails saves nothing."""
    yield head
    piece = bytearray()
    async for chunk in _chunks(source):
        rest = memoryview(check.binary("a chunk of the snapshot", chunk))
        while rest:
            room = PIECE_BYTES - len(piece)
            piece += rest[:room]
            rest = rest[room:]
            if len(piece) == PIECE_BYTES:
                yield pb.WriteSnapshotRequest(data=bytes(piece))
                piece.clear()
    yield pb.WriteSnapshotRequest(data=bytes(piece), last=True)


async def save(nodes: Nodes, what: str, head: pb.WriteSnapshotRequest, source: Source | AsyncIterable[bytes]) -> None:
    if isinstance(source, str) or not isinstance(source, File | Iterable | AsyncIterable):
        raise TypeError(f"source must be bytes, a binary file, or an iterable of bytes, not {type(source).__name__}")
    _check_unused(source)
    if _is_seekable(source):
        _check_not_at_end(source)
    repeatable = isinstance(source, Sequence) or _is_seekable(source)

    async def attempt(node: Node) -> None:
        if not repeatable:  # find a live node before the source is used up
            await nodes.ask(what, calls.HELLO, pb.HelloRequest())
            node = retry.node()
        try:
            with _using(source):
                await nodes.runtime.upload(node, calls.WRITE_SNAPSHOT, _requests(head, source))
        except Failure as failure:
            if not failure.broken or not _is_used(source):
                raise
            nodes.leave(node)
            error = UnavailableError(f"{what}: {failure}; the source cannot be read twice, so save again from a new source")
            raise (unknown_outcome(error) if failure.in_doubt else error) from None

    retry = Retry(nodes, what, changes=True)
    await retry.repeat(attempt)


class Snapshot:
    """The bytes of a log's newest snapshot. Iterate over its chunks, or read it like a binary file.

    The bytes are verified only once the iteration has ended without an error, or a read has returned the last of them.
    """

    position: Position
    """Where to read on. Without a snapshot, that is LSN 1."""
    exists: bool
    """Whether the log has a snapshot. If not, there are no bytes."""

    def __init__(self, nodes: Nodes, what: str, log_id: int) -> None:
        self._what = what
        self._id = 0
        self._download = Download(nodes, what, calls.READ_SNAPSHOT, lambda: pb.ReadSnapshotRequest(log_id=log_id, snapshot_id=self._id))
        self._unread = bytearray()
        self._received = 0  # bytes
        self._offset = 0  # in the present call, which starts at the first byte again
        self._complete = False
        self._closed = False

    async def _open(self) -> "Snapshot":
        head = await self._download.receive()
        if head is None:
            raise WpdError(f"{self._what}: the node has sent no response")
        self._id = head.snapshot.id
        self.exists = head.HasField("snapshot")
        self.position = Position(head.log_id, head.next_lsn, head.incarnation)
        if not self.exists:
            self._complete = True
            self._download.close()
        return self

    def __aiter__(self) -> "Snapshot":
        return self

    async def __anext__(self) -> bytes:
        if not self._unread and not await self._receive():
            raise StopAsyncIteration
        return self._take(len(self._unread))

    def _take(self, size: int) -> bytes:
        data = bytes(memoryview(self._unread)[:size])
        del self._unread[:size]
        return data

    async def _receive(self) -> bool:
        """Adds to the unread bytes, or returns False at the end."""
        while not self._complete:
            response = await self._download.receive()
            if self._closed:
                raise refusal("CLOSED", f"{self._what}: it was closed before its end")
            if response is None:
                self._complete = True
                break
            if self._download.responses == 1:
                self._offset = 0
            data = response.data[self._received - self._offset :]
            self._offset += len(response.data)
            self._received += len(data)
            if data:
                self._unread += data
                return True
        return False

    async def read(self, size: int | None = -1) -> bytes:
        """Returns size bytes, or fewer at the end. By default it returns all remaining bytes."""
        if size is None or check.integer("size", size, low=-sys.maxsize, high=sys.maxsize) < 0:
            size = sys.maxsize
        # It receives more than it returns, because a caller such as pickle.load never asks for the end, which verifies all.
        while len(self._unread) <= size and await self._receive():
            pass
        return self._take(size)

    async def readline(self) -> bytes:
        """Returns the bytes up to and including the next newline."""
        searched = 0
        while (newline := self._unread.find(b"\n", searched)) < 0:
            searched = len(self._unread)
            if not await self._receive():
                return await self.read()
        return await self.read(newline + 1)

    async def close(self) -> None:
        self._closed = True
        self._download.close()

    async def __aenter__(self) -> "Snapshot":
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()
