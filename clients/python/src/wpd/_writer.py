"""The writers of a client."""

import contextlib
import threading
from collections.abc import Generator, Iterable
from typing import Any, Protocol

from . import _checks as check
from . import _process
from ._encoding import encode_entries, encode_entry
from ._errors import Failure, RefusedError, outdated_node
from ._generated import calls, pb
from ._nodes import Nodes, Retry
from ._queue import Batch
from ._runtime import Closable, is_interrupt
from ._session import Session
from ._values import Headers, NewEntry

BUFFER_BYTES = 64 << 20
_SESSIONS_KEPT = 512  # beyond so many, each new one of Log.append ends an idle one, because a node allows 1,280 calls by default


class Receipt:
    """The outcome of a submitted entry. Awaiting it gives the LSN, or raises why there is none. It can be awaited again."""

    __slots__ = ("_place",)

    def __init__(self, place: tuple[Batch, int]) -> None:
        self._place = place

    def __await__(self) -> Generator[Any, None, int]:
        batch, index = self._place
        return batch.lsn_at(index).__await__()


class Writer(Closable):
    """Appends entries to one log, in the order of the calls, and stores each once through any failover. Closing flushes it."""

    def __init__(self, nodes: Nodes, session: Session, writers: set["Writer"]) -> None:
        self._nodes = nodes
        self._queue = session.queue
        self._session = session
        self._writers = writers
        writers.add(self)
        self.stored_at_open = session.stored_at_open
        """How many entries the named producer had stored when this writer opened."""

    async def append(self, data: bytes = b"", *, key: bytes | None = None, headers: Headers = (), tombstone: bool = False) -> int:
        """Returns the entry's LSN once it is durable. A cancellation does not withdraw an entry that the buffer has taken."""
        return await (await self.submit(data, key=key, headers=headers, tombstone=tombstone))

    async def submit(self, data: bytes = b"", *, key: bytes | None = None, headers: Headers = (), tombstone: bool = False) -> Receipt:
        """Is like append, but waits only for room in the buffer."""
        try:
            entry = encode_entry(data, key, headers, tombstone)
            return Receipt(self._queue.offer(entry) or await self._queue.add([entry], atomic=False))
        except BaseException as error:
            self._session.not_taken(error)
            raise

    async def submit_batch(self, entries: Iterable[bytes | NewEntry]) -> Receipt:
        """Submits up to 1,000 entries and 1 MiB, which are stored together or not at all. The receipt has the first LSN."""
        try:
            return Receipt(await self._queue.add(encode_entries(entries), atomic=True))
        except BaseException as error:
            self._session.not_taken(error)
            raise

    async def flush(self) -> None:
        """Waits for all entries so far. It raises the first error among them that no append, receipt or flush has raised."""
        await self._queue.flush()

    async def confirm(self) -> None:
        """Returns if no other writer had taken over at some moment during the call, and otherwise raises FencedError."""
        retry = Retry(self._nodes, "confirm a writer")

        async def attempt() -> None:
            self._queue.check_open()
            opened = self._session.opened
            if self._session.opening.producer and not opened.producer_id:
                raise outdated_node(retry.what)
            claim = pb.FenceClaim(log_id=opened.log_id, generation=opened.generation, producer_id=opened.producer_id, epoch=opened.epoch)
            for failure in (await retry.call(calls.CHECK_FENCES, pb.CheckFencesRequest(claims=[claim], confirm=True))).failures:
                # A refused entry raises the writer's own epoch. If another writer has raised it, the stream soon ends.
                undecided = failure.error.reason == pb.ERROR_REASON_UNAVAILABLE or failure.error.what == "producer epoch"
                reason = pb.ErrorReason.Name(failure.error.reason).removeprefix("ERROR_REASON_")
                raise Failure("UNAVAILABLE" if undecided else "ABORTED", failure.error.message, reason)

        await retry.repeat(attempt)

    async def trim(self, before_lsn: int) -> None:
        """Removes the entries before an LSN, unless this writer is fenced. It needs a writer with a term."""
        request = pb.TrimLogFencedRequest(log_id=self._session.opened.log_id, before_lsn=check.integer("before_lsn", before_lsn))
        request.generation = generation_of(self, request.log_id)
        await self._nodes.change("trim a writer's log", calls.TRIM_LOG_FENCED, request)

    async def wait_closed(self) -> None:
        """Returns once the writer is closed, or raises the error that has ended it. An idle writer notices a fence so."""
        await self._session.ended.wait()
        if self._session.error:
            raise self._session.error.with_traceback(None)

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._session.__aexit__(kind, error, traceback)
        self._writers.discard(self)
        if not is_interrupt(error):
            await self.flush()


class BlockingWriter(Protocol):
    """A wpd.Writer, which wraps a writer of the asyncio form."""

    _core: Writer


AnyWriter = Writer | BlockingWriter


def generation_of(writer: AnyWriter | None, log_id: int) -> int:
    """Returns the generation that fences a call of the log's exclusive writer, or 0 without one."""
    if writer is None:
        return 0
    session = check.instance("writer", getattr(writer, "_core", writer), Writer)._session
    if session.opened.log_id != log_id or not session.opening.term:
        raise ValueError("writer must be a writer of this log that was opened with a term")
    return session.opened.generation


class Writers:
    """The open writers of a client. Log.append has an anonymous producer for each log, while that gets appends."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._lock = threading.RLock()  # never held across an await; a signal handler may append
        self._sessions: dict[int, Session] = {}  # of Log.append, by log id
        self._writers: set[Writer] = set()

    async def open(self, log: str, opening: pb.StreamOpen, buffer_bytes: int, stop_on_error: bool) -> Writer:
        session = Session(self._nodes, log, opening, buffer_bytes, stop_on_error, on_end=None)
        try:
            await session.started.wait()
            session.queue.check_open()
        except BaseException as error:
            await session.__aexit__(None, error, None)
            raise
        return Writer(self._nodes, session, self._writers)

    async def append(self, log: str, log_id: int, entry: bytes) -> int:
        while True:
            queue = self._session(log, log_id).queue
            try:
                batch, index = queue.offer(entry) or await queue.add([entry], atomic=False)
            except RefusedError as error:
                if error.reason != "IDLE":
                    raise
            else:
                return await batch.lsn_at(index)

    def _session(self, log: str, log_id: int) -> Session:
        if _process.forked:  # a thread of the parent may have held the lock
            raise _process.fork_error()
        with self._lock:
            session = self._sessions.get(log_id)
            if session and not session.queue.refusal:
                return session
            others = list(self._sessions.values()) if len(self._sessions) >= _SESSIONS_KEPT else []
            session = Session(self._nodes, log, pb.StreamOpen(log_id=log_id), BUFFER_BYTES, stop_on_error=False, on_end=self._forget)
            self._sessions[log_id] = session
        if unused := next((other for other in others if other.queue.idle and not other.queue.refusal), None):
            unused.retire()
        return session

    def _forget(self, session: Session) -> None:
        _process.sessions.discard(session)
        with self._lock:
            if self._sessions.get(session.opening.log_id) is session:
                del self._sessions[session.opening.log_id]

    async def __aexit__(self, *exception: Any) -> None:
        """Closes all writers, even if one fails. It raises no error of Log.append, because that call does."""
        stack = contextlib.AsyncExitStack()
        for closable in *self._writers.copy(), *self._sessions.copy().values():
            stack.push_async_exit(closable)
        await stack.__aexit__(*exception)
