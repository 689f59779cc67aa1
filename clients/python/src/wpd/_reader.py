"""The reader of one log."""

import asyncio
import collections
import contextlib
import operator
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from typing import Any, Generic, TypeVar

from ._download import Download
from ._errors import DataLossError, RefusedError, WpdError, refusal
from ._generated import calls, pb
from ._nodes import Nodes
from ._runtime import Blocking, Resumable, run
from ._values import Entry, Position

Item = TypeVar("Item", bound=Entry)
Place = TypeVar("Place")
Self = TypeVar("Self", bound="BaseReader[Any, Any]")

_data_of = operator.attrgetter("data")
_HOLDS_NOTHING = 2**64 - 1  # the tombstones_from of a reader that has no entry yet


def missed_deletions(what: str, where: str) -> RefusedError:
    """Returns the error that a node of 0.8.0 leaves to its clients."""
    advice = "build the table anew from the earliest entry, or accept that with strict=False"
    return refusal("MISSED_DELETIONS", f"{what}: compaction has removed tombstones {where}, so the read may miss deletions; {advice}")


class BaseReader(ABC, Generic[Item, Place]):
    """An iterator that holds one response at a time. Leaving a loop ends the call, and another loop goes on from there."""

    def __init__(self, nodes: Nodes, download: Download[Any, Any], max_value_bytes: int) -> None:
        self._nodes = nodes
        self._download = download
        self._max_value_bytes = max_value_bytes
        self._ready: collections.deque[Item] = collections.deque()
        self._held: collections.deque[Item] = collections.deque()  # follow the ready ones, from a large value on
        self._ended = False
        self._starting: asyncio.Task[WpdError | None] | None = None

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

    def _start_now(self, reads: Callable[[str], bool]) -> None:
        """Begins a read from the tail, so that it gets what is appended before its first loop. reads tests a log's name."""
        if isinstance(self._nodes.runtime, Blocking):
            run(self._place())
            return

        async def start() -> WpdError | None:
            try:
                await self._place()
            except WpdError as error:
                return error
            return None

        self._starting = asyncio.create_task(start())
        self._nodes.tail_starts[self._starting] = reads
        self._starting.add_done_callback(self._nodes.tail_starts.pop)

    async def _await_start(self) -> None:
        if self._starting:
            error = await asyncio.shield(self._starting)
            self._starting = None
            if error:
                raise error

    async def _place(self) -> None:
        while not self._placed and not self._ended:
            await self._receive()

    def _leave(self) -> None:
        """Ends the call when a loop is left, unless it is still finding the start. Another call would find a later one."""
        if self._placed:
            self._download.hang_up()

    async def _fill(self) -> bool:
        """Waits until an entry is ready, and returns False at the end. Only one large value is in memory at a time."""
        await self._await_start()
        while not self._ready and not self._ended:
            if not self._held:
                await self._or_hang_up(self._receive())
                continue
            if self._held[0]._message.value_bytes:
                await self._release_value()
            while self._held and not self._held[0]._message.value_bytes:
                self._ready.append(self._held.popleft())
        return not self._ended

    async def _or_hang_up(self, receiving: Awaitable[None]) -> None:
        try:
            await receiving
        except BaseException:  # Ctrl-C may have dropped a response, so the read must resume from its position
            self._download.hang_up()
            raise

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

    def __aiter__(self) -> AsyncIterator[Item]:
        return Resumable(self._entries)

    async def _entries(self) -> AsyncGenerator[Item, None]:
        ready = self._ready
        try:
            while (ready and not self._ended) or await self._fill():
                yield ready.popleft()
        finally:
            self._leave()

    async def __anext__(self) -> Item:
        if not await self._fill():
            raise StopAsyncIteration
        return self._ready.popleft()

    def batches(self) -> AsyncIterator[list[Item]]:
        """Iterates over lists of the entries that have arrived together."""
        return Resumable(self._batches)

    async def _batches(self) -> AsyncGenerator[list[Item], None]:
        try:
            while await self._fill():
                yield self._drain()
        finally:
            self._leave()

    def _drain(self) -> list[Item]:
        entries = list(self._ready)
        self._ready.clear()
        return entries

    async def close(self) -> None:
        """Ends the read, and any loop that waits for it."""
        self._ended = True
        self._download.close()

    async def __aenter__(self: Self) -> Self:
        await self._await_start()
        await self._place()
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()


class Reader(BaseReader[Entry, Position]):
    """The entries of one log, in order. It goes on through broken connections without a gap or a repeat."""

    def __init__(
        self,
        nodes: Nodes,
        what: str,
        request: pb.ReadEntriesRequest,
        max_value_bytes: int,
        open_cursor: Callable[["Reader"], Awaitable[pb.Cursor]] | None,
    ) -> None:
        super().__init__(nodes, Download(nodes, what, calls.READ_ENTRIES, self._new_request, patient=request.follow), max_value_bytes)
        self._what = what
        self._request = request  # its start moves on with each response
        self._open_cursor = open_cursor
        self._cursor: tuple[str, int] | None = None  # its name and epoch, once it is open

    @property
    def position(self) -> Position:
        """Where to go on after the entries that the reader has returned."""
        request = self._request
        if not self._placed:
            raise WpdError(f"{self._what}: the position is not known until the reader is entered, or iterated")
        unread = self._ready or self._held
        lsn = unread[0].lsn if unread else request.value
        in_first_pass = lsn < request.tombstones_from < _HOLDS_NOTHING
        tombstones_from = request.tombstones_from if in_first_pass else 0
        return Position(request.log_id, lsn, request.level.incarnation, tombstones_from, request.level.history, self._cursor)

    @property
    def _placed(self) -> bool:
        return self._request.from_ == pb.READ_FROM_LSN and not self._open_cursor

    def _move_to(self, lsn: int) -> None:
        self._request.from_ = pb.READ_FROM_LSN
        self._request.value = lsn

    def _new_request(self) -> pb.ReadEntriesRequest:
        request = pb.ReadEntriesRequest()
        request.CopyFrom(self._request)  # gRPC may encode it later
        return request

    async def _receive(self) -> None:
        request = self._request
        if self._open_cursor:
            cursor = await self._open_cursor(self)
            self._cursor = (cursor.name, cursor.epoch)
            self._move_to(cursor.next_lsn)
            request.tombstones_from = cursor.tombstones_from
            self._open_cursor = None
        if 0 < request.to_lsn < request.value:  # at to_lsn itself, the node may still refuse the end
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
            self._ended = True
        else:
            self._accept(response)

    def _accept(self, response: pb.ReadEntriesResponse) -> None:
        checked = response.HasField("tombstones_from")
        tombstones_from = response.tombstones_from if checked else self._check_tombstones(response)
        self._take(list(map(Entry, response.entries)))
        self._move_to(response.next_lsn)
        self._request.level.incarnation = response.incarnation
        if response.history:
            self._request.level.history = response.history
        self._request.tombstones_from = tombstones_from

    def _check_tombstones(self, response: pb.ReadEntriesResponse) -> int:
        """Makes the check that a node of 0.8.0 lacks, and returns the response's tombstones_from."""
        request = self._request
        at_beginning = request.from_ == pb.READ_FROM_EARLIEST or request.value == 1
        needed = _HOLDS_NOTHING if at_beginning else request.tombstones_from
        if not 0 < request.value < response.next_lsn:  # it only tells the start
            return needed
        dropped = response.cleaned.dropped_tombstone_lsn
        if request.strict and dropped >= max(request.value, needed):
            raise missed_deletions(self._what, f"up to LSN {dropped}")
        return min(needed, response.cleaned.to_lsn)

    async def _read_before(self, loss: DataLossError) -> None:
        request = self._new_request()
        request.to_lsn = loss.from_lsn
        with contextlib.closing(Download(self._nodes, self._what, calls.READ_ENTRIES, lambda: request)) as download:
            while response := await download.receive():
                if response.next_lsn > request.value:
                    self._accept(response)
                    return
        raise loss

    def _value_request(self, entry: Entry) -> pb.ReadValueRequest:
        return pb.ReadValueRequest(log_id=self._request.log_id, lsn=entry.lsn, incarnation=self._request.level.incarnation)
