"""Reads a snapshot as a stream of bytes."""

import sys

from . import _checks as check
from ._download import Download
from ._errors import WpdError, refusal
from ._generated import calls, pb
from ._nodes import Nodes
from ._runtime import Closable
from ._values import Position


class Snapshot(Closable):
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

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._closed = True
        self._download.close()
