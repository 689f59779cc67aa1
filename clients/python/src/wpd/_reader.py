"""The reader of one log."""

import collections
import contextlib
import operator
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Generic, TypeVar

from ._download import Download
from ._errors import DataLossError, WpdError, refusal
from ._generated import calls, pb
from ._nodes import Nodes, logger
from ._values import Entry, Position

Item = TypeVar("Item", bound=Entry)
Place = TypeVar("Place")
Self = TypeVar("Self", bound="BaseReader[Any, Any]")

_data_of = operator.attrgetter("data")


class BaseReader(ABC, Generic[Item, Place]):
    """An iterator that holds one response at a time. Leaving a loop ends the call, and another loop goes on from there."""

    def __init__(self, nodes: Nodes, download: Download[Any, Any], max_value_bytes: int) -> None:
        self._nodes = nodes
        self._download = download
        self._max_value_bytes = max_value_bytes
        self._ready: collections.deque[Item] = collections.deque()
        self._held: collections.deque[Item] = collections.deque()  # follow the ready ones, from a large value on
        self._ended = False

    @property
    @abstractmethod
    def position(self) -> Place:
        """Where to go on after the entries that the reader has returned."""

    @property
    @abstractmethod
    def _placed(self) -> bool:
        """Whether the position is known."""

    @abstractmethod
    async def _receive(self) -> None:
        """Passes the entries of the next response to _take, or sets _ended."""

    @abstractmethod
    def _value_request(self, entry: Item) -> pb.ReadValueRequest: ...

    def _take(self, entries: list[Item]) -> None:
        may_have_large_values = not all(map(_data_of, entries))
        (self._held if may_have_large_values else self._ready).extend(entries)

    async def _fill(self) -> bool:
        """Waits until an entry is ready, and returns False at the end. Only one large value is in memory at a time."""
        while not self._ready and not self._ended:
            if not self._held:
                try:
                    await self._receive()
                except BaseException:  # Ctrl-C may have dropped a response, so the read must resume from its position
                    self._download.hang_up()
                    raise
                continue
            if self._held[0]._message.value_bytes:
                await self._release_value()
            while self._held and not self._held[0]._message.value_bytes:
                self._ready.append(self._held.popleft())
        return not self._ended

    async def _release_value(self) -> None:
        """Reads the large value that is held first, and makes it ready."""
        self._held[0].data = await self._read_value(self._held[0])
        self._ready.append(self._held.popleft())

    async def _read_value(self, entry: Item) -> bytes:
        what = f"read the value at LSN {entry.lsn}"
        size = entry._message.value_bytes
        if size > self._max_value_bytes:
            raise refusal("LIMIT", f"{what}: it has {size} bytes, but max_value_bytes is {self._max_value_bytes}")
        request = self._value_request(entry)
        pieces: list[bytes] = []
        with contextlib.closing(Download(self._nodes, what, calls.READ_VALUE, lambda: request)) as download:
            while response := await download.receive():
                if download.responses == 1:
                    pieces.clear()
                pieces.append(response.data)
        return b"".join(pieces)

    async def __aiter__(self) -> AsyncIterator[Item]:
        ready = self._ready
        try:
            while (ready and not self._ended) or await self._fill():
                yield ready.popleft()
        finally:
            self._download.hang_up()

    async def __anext__(self) -> Item:
        if not await self._fill():
            raise StopAsyncIteration
        return self._ready.popleft()

    async def batches(self) -> AsyncIterator[list[Item]]:
        """Iterates over lists of the entries that have arrived together."""
        try:
            while await self._fill():
                yield self._drain()
        finally:
            self._download.hang_up()

    def _drain(self) -> list[Item]:
        entries = list(self._ready)
        self._ready.clear()
        return entries

    async def close(self) -> None:
        """Ends the read, and any loop that waits for it."""
        self._ended = True
        self._download.close()

    async def __aenter__(self: Self) -> Self:
        while not self._placed and not self._ended:
            await self._receive()
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()


class Reader(BaseReader[Entry, Position]):
    """The entries of one log, in order. It goes on through broken connections without a gap or a repeat."""

    def __init__(
        self, nodes: Nodes, what: str, request: pb.ReadEntriesRequest, max_value_bytes: int, cursor: Callable[[], Awaitable[int]] | None
    ) -> None:
        super().__init__(nodes, Download(nodes, what, calls.READ_ENTRIES, self._new_request, patient=request.follow), max_value_bytes)
        self._what = what
        self._request = request  # its start moves on with each response
        self._open_cursor = cursor
        self._start = 0  # of the present call, if that resumes earlier entries and has not warned of missed deletions

    @property
    def position(self) -> Position:
        """Where to go on after the entries that the reader has returned."""
        request = self._request
        if not self._placed:
            raise WpdError(f"{self._what}: the position is not known until the reader is entered, or iterated")
        unread = self._ready or self._held
        return Position(request.log_id, unread[0].lsn if unread else request.value, request.level.incarnation)

    @property
    def _placed(self) -> bool:
        return self._request.from_ == pb.READ_FROM_LSN and not self._open_cursor

    def _move_to(self, lsn: int) -> None:
        self._request.from_ = pb.READ_FROM_LSN
        self._request.value = lsn

    def _new_request(self) -> pb.ReadEntriesRequest:
        self._start = self._request.value if self._request.value > 1 else 0
        request = pb.ReadEntriesRequest()
        request.CopyFrom(self._request)  # gRPC may encode it later
        return request

    async def _receive(self) -> None:
        request = self._request
        if self._open_cursor:
            self._move_to(await self._open_cursor())
            self._open_cursor = None
        if 0 < request.to_lsn <= request.value:
            await self.close()
            return
        try:
            response: pb.ReadEntriesResponse | None = await self._download.receive()
        except DataLossError as loss:
            if not 0 < request.value < loss.from_lsn:
                raise
            # The error has overtaken responses. Those come first, and the read then meets the loss again.
            await self._read_before(loss)
            return
        if response is None:
            self._end()
            return
        if self._start and response.cleaned.dropped_tombstone_lsn >= self._start:
            logger.warning("%s: it may miss deletions, because compaction has removed tombstones from LSN %d on", self._what, self._start)
            self._start = 0
        self._take(list(map(Entry, response.entries)))
        self._move_to(response.next_lsn)
        request.level.incarnation = response.incarnation

    async def _read_before(self, loss: DataLossError) -> None:
        request = self._new_request()
        request.to_lsn = loss.from_lsn
        with contextlib.closing(Download(self._nodes, self._what, calls.READ_ENTRIES, lambda: request)) as download:
            while response := await download.receive():
                if response.next_lsn > request.value:
                    self._take(list(map(Entry, response.entries)))
                    self._move_to(response.next_lsn)
                    return
        raise loss

    def _end(self) -> None:
        level = self._request.level
        cut_short = not {"wpd-open-transaction", "wpd-tail-unconfirmed"}.isdisjoint(self._download.trailers)
        if cut_short and not level.linearizable:
            logger.info("%s: waiting for an open transaction, or for the log's writer", self._what)
            level.linearizable = True
        else:
            self._ended = True

    def _value_request(self, entry: Entry) -> pb.ReadValueRequest:
        return pb.ReadValueRequest(log_id=self._request.log_id, lsn=entry.lsn, incarnation=self._request.level.incarnation)
