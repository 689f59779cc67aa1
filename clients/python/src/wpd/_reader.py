"""What the readers of a log and of a prefix share."""

import asyncio
import collections
import contextlib
import operator
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from typing import Any, Generic, TypeVar

from . import _checks as check
from ._download import Download
from ._errors import WpdError, refusal
from ._generated import calls, pb
from ._nodes import Nodes
from ._runtime import Blocking, Closable, Loop, run
from ._values import Entry

Item = TypeVar("Item", bound=Entry)
Place = TypeVar("Place")
Self = TypeVar("Self", bound="BaseReader[Any, Any]")

VALUE_BYTES = 64 << 20
_LINGER_SECONDS = 5  # how long a call goes on after its reader's wait was cancelled
_data_of = operator.attrgetter("data")


async def read_value(nodes: Nodes, request: pb.ReadValueRequest, size: int, max_value_bytes: int) -> bytes:
    """Returns all bytes of a large value."""
    what = f"read the value at LSN {request.lsn}"
    if size > max_value_bytes:
        raise refusal("LIMIT", f"{what}: it has {size} bytes, but max_value_bytes is {max_value_bytes}")
    pieces: list[bytes] = []
    with contextlib.closing(Download(nodes, what, calls.READ_VALUE, lambda: request)) as download:
        while response := await download.receive():
            if download.responses == 1:
                pieces.clear()
            pieces.append(response.data)
    return b"".join(pieces)


class BaseReader(Closable, ABC, Generic[Item, Place]):
    """An iterator that holds one response at a time. Leaving a loop ends the call, and another loop goes on from there."""

    def __init__(self, nodes: Nodes, what: str, download: Download[Any, Any], max_value_bytes: int) -> None:
        self._nodes = nodes
        self._what = what
        self._download = download
        self._max_value_bytes = check.integer("max_value_bytes", max_value_bytes, low=0)
        self._ready: collections.deque[Item] = collections.deque()
        self._held: collections.deque[Item] = collections.deque()  # follow the ready ones, from a large value on
        self._ended = False
        self._task: asyncio.Task[Exception | None] | None = None  # the step whose outcome the caller has not got
        self._linger: asyncio.TimerHandle | None = None

    @property
    def position(self) -> Place:
        """Where to go on after the entries that the reader has returned."""
        position = self._position()
        if position is None:
            raise WpdError(f"{self._what}: the position is not known until the reader is entered, or iterated")
        return position

    @abstractmethod
    def _position(self) -> Place | None: ...

    @abstractmethod
    async def _receive(self) -> None:
        """Passes the entries of the next response to _take, or sets _ended."""

    @abstractmethod
    async def _release_value(self, entry: Item) -> None:
        """Calls _read_value for the entry that is held first."""

    @abstractmethod
    async def _notify(self) -> None:
        """Tells the program what it must know before its next entry."""

    def _take(self, entries: list[Item]) -> None:
        may_have_large_values = not all(map(_data_of, entries))
        (self._held if may_have_large_values else self._ready).extend(entries)

    async def _read_value(self, entry: Item, request: pb.ReadValueRequest) -> None:
        entry.data = await read_value(self._nodes, request, entry._message.value_bytes, self._max_value_bytes)
        self._ready.append(self._held.popleft())

    async def _work(self) -> Exception | None:
        """Gets one response or one large value. It returns its error, because a task's might never be retrieved."""
        try:
            if not self._held:
                await self._receive()
            elif self._held[0]._message.value_bytes:
                await self._release_value(self._held[0])
            while self._held and not self._held[0]._message.value_bytes:
                self._ready.append(self._held.popleft())
        except BaseException as error:
            self._download.hang_up()  # Ctrl-C may have dropped a response, so the read must resume from its position
            if not isinstance(error, Exception):
                raise
            return error
        return None

    async def _step(self) -> None:
        error = await (self._work() if isinstance(self._nodes.runtime, Blocking) else self._work_in_task())
        if error:
            raise error

    async def _work_in_task(self) -> Exception | None:
        """The task outlasts a cancellation. Otherwise polls that are shorter than a round trip would never get an entry."""
        if self._linger:
            self._linger.cancel()
        task = self._task or asyncio.create_task(self._work())
        self._task = task
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError:
            self._linger = task.get_loop().call_later(_LINGER_SECONDS, self._abandon, task)
            raise
        self._task = None
        return None if task.cancelled() else task.result()

    def _abandon(self, task: asyncio.Task[Any]) -> None:
        if self._position() is not None:  # otherwise another call would find a later start
            task.cancel()
            task.add_done_callback(lambda _: self._download.hang_up())

    def _start_now(self, reads: Callable[[str], bool]) -> None:
        """Begins a read from the tail, so that it gets what is appended before its first loop. reads tests a log's name."""
        if isinstance(self._nodes.runtime, Blocking):
            run(self._step())
            return
        self._task = asyncio.create_task(self._work())
        self._nodes.tail_starts[self._task] = reads
        self._task.add_done_callback(self._nodes.tail_starts.pop)

    def _leave(self) -> None:
        """Ends the call when a loop is left. A task ends it later, if no other loop takes that over."""
        if not self._task:
            self._download.hang_up()

    async def _fill(self) -> bool:
        """Waits until an entry is ready, and returns False at the end. Only one large value is in memory at a time."""
        await self._notify()
        while not self._ready and not self._ended:
            await self._step()
            await self._notify()
        return not self._ended

    def __aiter__(self) -> AsyncIterator[Item]:
        return Loop(self.__anext__, self._leave)

    async def __anext__(self) -> Item:
        if (self._ready and not self._ended and not self._task) or await self._fill():
            return self._ready.popleft()
        raise StopAsyncIteration

    def batches(self) -> AsyncIterator[list[Item]]:
        """Iterates over lists of the entries that have arrived together."""
        return Loop(self._next_batch, self._leave)

    async def _next_batch(self) -> list[Item]:
        if not await self._fill():
            raise StopAsyncIteration
        return self._drain()

    def _drain(self) -> list[Item]:
        entries = list(self._ready)
        self._ready.clear()
        return entries

    async def __aenter__(self: Self) -> Self:
        while self._position() is None and not self._ended:
            await self._step()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        """Ends the read, and any loop that waits for it."""
        self._ended = True
        self._download.close()
        if self._task:
            self._task.cancel()
