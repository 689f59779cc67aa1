"""The handle of a log."""

import functools
import uuid
from collections.abc import AsyncIterable, Iterable
from typing import Literal

from . import _checks as check
from . import _snapshot
from ._cursors import Cursors
from ._encoding import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, messages
from ._errors import refusal
from ._generated import calls, pb
from ._nodes import Nodes
from ._queue import Queue
from ._reader import Reader
from ._runtime import Opening
from ._session import Session
from ._snapshot import Snapshot, Source
from ._values import AppendResult, Cursor, LogInfo, NewEntry, Position, log_info
from ._writer import Writer

Start = Literal["earliest", "tail"] | int | Position

BUFFER_BYTES = 64 << 20
VALUE_BYTES = 64 << 20
_PRIMARY = "wpd-primary"  # Exclusive writers fence each other anyway, so one name serves them all.


def _level(linearizable: bool | None, follow: bool) -> pb.Level:
    if linearizable is not None:
        return pb.Level(linearizable=linearizable, allow_stale=not linearizable)
    if follow:  # a follower gets all entries anyway
        return pb.Level()
    return pb.Level(linearizable=True, by_default=True)


class Log:
    """One log. It is bound to the log's id, so it never reaches a later log of the same name."""

    def __init__(self, nodes: Nodes, log: pb.Log, writers: set[Writer]) -> None:
        self._nodes = nodes
        self._writers = writers
        self._cursors = Cursors(nodes, log.name, log.id)
        self.name = log.name
        self.id = log.id

    def __repr__(self) -> str:
        return f"Log(name={self.name!r}, id={self.id})"

    def _what(self, action: str) -> str:
        return f"{action} log {self.name!r}"

    def _place(self, name: str, where: int | Position) -> tuple[int, int]:
        """Returns the LSN and the incarnation of an argument."""
        if not isinstance(where, Position):
            return check.integer(name, where), 0
        if where.log_id != self.id:
            raise refusal("DELETED", f"{name} is a position in the log with id {where.log_id}, but log {self.name!r} has id {self.id}")
        return where.next_lsn, where.incarnation

    async def info(self, *, linearizable: bool = True) -> LogInfo:
        """Describes the log. linearizable=False accepts an older tail."""
        request = pb.GetLogRequest(id=self.id, allow_stale=not linearizable)
        return log_info((await self._nodes.ask(self._what("describe"), calls.GET_LOG, request)).log, linearizable)

    async def tail(self, *, linearizable: bool = True) -> int:
        """Returns the LSN after all entries that were acknowledged before the call. linearizable=False accepts an older one."""
        request = pb.GetTailRequest(log_id=self.id, level=pb.Level(linearizable=linearizable, allow_stale=not linearizable))
        return (await self._nodes.ask(self._what("get the tail of"), calls.GET_TAIL, request)).tail_lsn

    async def trim(self, before_lsn: int) -> None:
        """Removes the entries before an LSN."""
        request = pb.TrimLogRequest(log_id=self.id, before_lsn=check.integer("before_lsn", before_lsn))
        await self._nodes.change(self._what("trim"), calls.TRIM_LOG, request)

    async def append_if(self, expected_tail: int | Position, entries: Iterable[bytes | NewEntry]) -> AppendResult:
        """Stores all entries if the first gets the expected LSN, and otherwise raises TailMismatchError.

        The first entry gets the header wpd.id, and wpd.count too if there are several.
        """
        tail, incarnation = self._place("expected_tail", expected_tail)
        request = pb.AppendIfRequest(log=self.name, if_log_id=self.id, if_tail=tail, incarnation=incarnation, id=uuid.uuid4().hex)
        request.entries.extend(messages(entries, BATCH_ENTRIES_MAX))
        check.integer("the size of the entries", request.ByteSize(), high=BATCH_BYTES_MAX)
        await self._nodes.await_tail_starts(self.name)
        response = await self._nodes.change(self._what("append to"), calls.APPEND_IF, request, final=["TAIL"])
        return AppendResult(response.from_lsn, response.to_lsn)

    def writer(
        self,
        *,
        producer: str | None = None,
        term: int | None = None,
        stop_on_error: bool | None = None,
        max_buffer_bytes: int = BUFFER_BYTES,
    ) -> Opening[Writer]:
        """Opens a writer.

        A producer's name fences earlier writers of that name, and the log counts its entries: see Writer.stored_at_open.
        A term fences all other writers, unless the log has seen a higher one. With stop_on_error, no entry is stored after one
        that has failed. That is the default with a producer's name, so that the count points to the first missing entry.
        """
        if stop_on_error is None:
            stop_on_error = producer is not None
        opening = pb.StreamOpen(log_id=self.id)
        if term is not None:
            opening.term = check.integer("term", term)
            opening.producer = _PRIMARY
        if producer is not None:
            opening.producer = check.text("producer", producer, 255)
        queue = Queue(self._nodes.runtime.event, check.integer("max_buffer_bytes", max_buffer_bytes))
        session = Session(self._nodes, self.name, opening, queue, stop_on_error=stop_on_error)

        async def start() -> Writer:
            return Writer(self._nodes, queue, session, await session.start(), self._writers)

        return Opening(start())

    def read(
        self,
        start: Start = "earliest",
        end: int | None = None,
        *,
        follow: bool = False,
        linearizable: bool | None = None,
        strict: bool = True,
        cursor: str | None = None,
        max_value_bytes: int = VALUE_BYTES,
    ) -> Reader:
        """Returns the entries from start to before the LSN end, or to the tail. With follow, it waits at the tail.

        By default, the read has all entries that were acknowledged before it, or it fails. linearizable=False accepts what the
        node knows, up to the first open transaction. True waits for open transactions without a limit, also before it follows.
        strict=False accepts that compaction by key has removed deletions or values which the reader needs, that the log's restore
        has not finished, and that the name of a topic that has grown gives only its partition 0.

        With a cursor, the read starts where that is, and fences the cursor's earlier readers. A new cursor is created at start.
        """
        level = _level(linearizable, follow)
        request = pb.ReadEntriesRequest(log_id=self.id, follow=follow, large_values=True, level=level, strict=strict)
        request.whole_topic = strict and "~" not in self.name
        if start in ("earliest", "tail"):
            request.from_ = pb.READ_FROM_TAIL if start == "tail" else pb.READ_FROM_EARLIEST
        elif isinstance(start, str):
            raise ValueError(f'start must be "earliest", "tail", an LSN or a Position, not {start!r}')
        else:
            request.from_ = pb.READ_FROM_LSN
            request.value, request.level.incarnation = self._place("start", start)
        if isinstance(start, Position):
            request.tombstones_from = start.tombstones_from
            request.level.history = start.history
        if end is not None:
            request.to_lsn = check.integer("end", end, low=max(request.value, 1))
        open_cursor = None
        if cursor is not None:
            creation = pb.CursorStart(from_=request.from_, value=request.value)
            open_cursor = functools.partial(self._cursors.open, check.cursor_name(cursor), creation)
            request.level.incarnation = 0
            request.level.history = ""
        reader = Reader(self._nodes, self._what("read"), request, check.integer("max_value_bytes", max_value_bytes, low=0), open_cursor)
        if start == "tail":
            reader._start_now(lambda name: name == self.name)
        return reader

    async def get_cursor(self, name: str) -> Cursor:
        """Returns where a cursor is, and fences no reader."""
        return await self._cursors.get(check.cursor_name(name))

    async def commit_cursor(self, name: str, position: int | Position) -> None:
        """Moves a cursor forward to its reader's position. It raises FencedError if the cursor has got a newer reader.

        Any other position or LSN counts as that of this handle's last reader of the cursor. If the handle has had none, the
        commit fences no reader, and creates the cursor if necessary.
        """
        lsn, incarnation = self._place("position", position)
        await self._cursors.commit(check.cursor_name(name), lsn, incarnation, position._cursor if isinstance(position, Position) else None)

    async def delete_cursor(self, name: str) -> None:
        """Removes a cursor."""
        await self._cursors.delete(check.cursor_name(name))

    async def save_snapshot(
        self,
        source: Source | AsyncIterable[bytes],
        position: int | Position,
        *,
        writer: Writer | None = None,
        trim: bool = False,
        keep: int | None = None,
    ) -> None:
        """Stores the state that results from the entries before position, whole or not at all.

        The save is refused once the exclusive writer is fenced. The log keeps so many snapshots: by default one, or two with
        trim, which removes the entries before the oldest of them. A seekable file is rewound to where it stood. Any other file
        or iterable, except a sequence such as a list, can be passed only once.
        """
        if keep is None:
            keep = 2 if trim else 1
        head = pb.WriteSnapshotRequest(log_id=self.id, trim=trim, keep=check.integer("keep", keep, high=8))
        head.next_lsn, head.incarnation = self._place("position", position)
        if writer is not None:
            head.generation = check.instance("writer", writer, Writer)._generation_in(self.id)
        await _snapshot.save(self._nodes, self._what("save a snapshot of"), head, source)

    def read_snapshot(self) -> Opening[Snapshot]:
        """Opens the newest snapshot."""
        return Opening(Snapshot(self._nodes, self._what("read the snapshot of"), self.id)._open())
