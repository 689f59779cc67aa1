"""Snapshots, as streams of bytes."""

from collections.abc import AsyncIterable, AsyncIterator, Iterable
from typing import Protocol, runtime_checkable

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
    repeatable = isinstance(source, bytes | bytearray | memoryview | list | tuple)

    async def attempt(node: Node) -> None:
        if not repeatable:  # find a live node before the source is used up
            await nodes.ask(what, calls.HELLO, pb.HelloRequest())
            node = retry.node()
        try:
            await nodes.runtime.upload(node, calls.WRITE_SNAPSHOT, _requests(head, source))
        except Failure as failure:
            if repeatable or not failure.broken:
                raise
            nodes.leave(node)
            error = UnavailableError(f"{what}: {failure}; the source cannot be read twice, so save it again")
            raise (unknown_outcome(error) if failure.in_doubt else error) from None

    retry = Retry(nodes, what, changes=True)
    await retry.repeat(attempt)


class Snapshot:
    """The bytes of a log's newest snapshot. They are whole and verified only once the iteration has ended without an error."""

    position: Position
    """Where to read on. Without a snapshot, that is LSN 1."""
    exists: bool
    """Whether the log has a snapshot. If not, there are no bytes."""

    def __init__(self, nodes: Nodes, what: str, log_id: int) -> None:
        self._what = what
        self._id = 0
        self._download = Download(nodes, what, calls.READ_SNAPSHOT, lambda: pb.ReadSnapshotRequest(log_id=log_id, snapshot_id=self._id))
        self._returned = 0  # bytes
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
        while not self._complete:
            response = await self._download.receive()
            if self._closed:
                raise refusal("CLOSED", f"{self._what}: it was closed before its end")
            if response is None:
                self._complete = True
                break
            if self._download.responses == 1:
                self._offset = 0
            data = response.data[self._returned - self._offset :]
            self._offset += len(response.data)
            self._returned += len(data)
            if data:
                return data
        raise StopAsyncIteration

    async def read(self) -> bytes:
        """Returns all remaining bytes."""
        return b"".join([chunk async for chunk in self])

    async def close(self) -> None:
        self._closed = True
        self._download.close()

    async def __aenter__(self) -> "Snapshot":
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()
