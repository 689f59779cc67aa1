"""The writer."""

from collections.abc import Generator, Iterable
from types import TracebackType
from typing import Any

from ._encoding import encode_entries, encode_entry
from ._errors import refusal
from ._generated import pb
from ._nodes import Nodes
from ._queue import Batch, Queue
from ._runtime import is_interrupt
from ._session import Session
from ._values import Headers, NewEntry


class Receipt:
    """The outcome of a submitted entry. Awaiting it gives the LSN, or raises why there is none. It can be awaited again."""

    __slots__ = ("_place",)

    def __init__(self, place: tuple[Batch, int]) -> None:
        self._place = place

    def __await__(self) -> Generator[Any, None, int]:
        batch, index = self._place
        return batch.lsn_at(index).__await__()


class Writer:
    """Appends entries to one log, in the order of the calls, and stores each once through any failover."""

    def __init__(self, nodes: Nodes, queue: Queue, session: Session, opened: pb.StreamOpened, writers: set["Writer"]) -> None:
        self._nodes = nodes
        self._queue = queue
        self._session = session
        self._opened = opened
        self._writers = writers
        writers.add(self)

    @property
    def stored_at_open(self) -> int:
        """How many entries the named producer had stored when this writer opened."""
        return self._opened.last_sequence

    async def append(self, data: bytes, *, key: bytes | None = None, headers: Headers = ()) -> int:
        """Returns the entry's LSN once it is durable. A cancellation does not withdraw an entry that the buffer has taken."""
        try:
            entry = encode_entry(data, key, headers)
            batch, index = self._queue.offer(entry) or await self._queue.add([entry], atomic=False)
        except BaseException as error:
            self._session.not_taken(error)
            raise
        return await batch.lsn_at(index)

    async def submit(self, data: bytes, *, key: bytes | None = None, headers: Headers = ()) -> Receipt:
        """Is like append, but waits only for room in the buffer."""
        try:
            entry = encode_entry(data, key, headers)
            return Receipt(self._queue.offer(entry) or await self._add([entry], atomic=False))
        except BaseException as error:
            self._session.not_taken(error)
            raise

    async def submit_batch(self, entries: Iterable[bytes | NewEntry]) -> Receipt:
        """Submits up to 1,000 entries and 1 MiB, which are stored together or not at all. The receipt has the first LSN."""
        try:
            return Receipt(await self._add(encode_entries(entries), atomic=True))
        except BaseException as error:
            self._session.not_taken(error)
            raise

    async def _add(self, entries: list[bytes], *, atomic: bool) -> tuple[Batch, int]:
        completes_batch = atomic or self._queue.has_open_batch
        place = await self._queue.add(entries, atomic=atomic)
        # A loop of submissions must let the sender run before the buffer is full. But if it did so for each new batch,
        # the sender would take that at once, with a single entry.
        if completes_batch:
            await self._nodes.runtime.let_others_run()
        return place

    async def flush(self) -> None:
        """Waits for all entries so far. It raises the first error among them that no append, receipt or flush has raised."""
        await self._queue.flush()

    async def wait_closed(self) -> None:
        """Returns once the writer is closed, or raises the error that has ended it. An idle writer notices a fence so."""
        await self._session.ended.wait()
        if self._session.error:
            raise self._session.error.with_traceback(None)

    async def close(self) -> None:
        """Flushes, and ends the writer."""
        self._queue.refuse_new(refusal("CLOSED", "the writer is closed"))
        try:
            await self.flush()
        finally:
            await self._abort()

    def _generation_in(self, log_id: int) -> int:
        if self._opened.log_id != log_id or not self._session.exclusive:
            raise ValueError("writer must be a writer of this log that was opened with a term")
        return self._opened.generation

    async def _abort(self) -> None:
        await self._session.close()
        self._writers.discard(self)

    async def __aenter__(self) -> "Writer":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        await (self._abort() if is_interrupt(error) else self.close())
