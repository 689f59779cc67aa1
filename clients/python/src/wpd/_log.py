"""The handle of a log."""

import collections
import functools
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from datetime import datetime, timedelta
from typing import Literal, TypeVar

from . import _checks as check
from . import _upload
from ._config import Compaction, Durability, LogInfo, apply_settings, log_info, require_ttl
from ._cursors import Cursors
from ._encoding import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, encode_entry, message, messages
from ._errors import RefusedError, UnknownOutcomeError, refusal
from ._generated import calls, pb
from ._log_reader import Reader
from ._nodes import Nodes
from ._reader import VALUE_BYTES
from ._runtime import Blocking, Loop, Opening, refuse_async
from ._snapshot import Snapshot
from ._upload import Source
from ._values import AppendResult, Cursor, Headers, NewEntry, Position
from ._writer import BUFFER_BYTES, AnyWriter, Writer, Writers, generation_of

Start = Literal["earliest", "tail"] | int | Position | datetime
Named = TypeVar("Named", LogInfo, Cursor)


def listing(page_after: Callable[[str], Awaitable[list[Named]]]) -> AsyncIterator[Named]:
    """Iterates over all pages of a list that is sorted by name."""
    ready: collections.deque[Named] = collections.deque()
    after = ""

    async def take() -> Named:
        nonlocal after
        if not ready:
            ready.extend(await page_after(after))
        if not ready:
            raise StopAsyncIteration
        after = ready[0].name
        return ready.popleft()

    return Loop(take)


async def append_if(nodes: Nodes, request: pb.AppendIfRequest, entries: Iterable[bytes | NewEntry], id: str | None) -> AppendResult:
    request.id = uuid.uuid4().hex if id is None else check.text("id", id, 128)
    request.entries.extend(messages(entries, BATCH_ENTRIES_MAX))
    check.integer("the size of the entries", request.ByteSize(), high=BATCH_BYTES_MAX)
    await nodes.await_tail_starts(request.log)
    try:
        response = await nodes.change(f"append to log {request.log!r}", calls.APPEND_IF, request, final=["TAIL"])
    except UnknownOutcomeError as error:
        error.args = (f"{error}; a repeat is safe only if both calls have the same id argument and expected tail",)
        raise
    return AppendResult(response.from_lsn, response.to_lsn)


def _level(linearizable: bool | None, follow: bool) -> pb.Level:
    if linearizable is not None:
        return pb.Level(linearizable=linearizable, allow_stale=not linearizable)
    if follow:  # a follower gets all entries anyway
        return pb.Level()
    return pb.Level(linearizable=True, by_default=True)


def _cursor(cursor: pb.Cursor) -> Cursor:
    return Cursor(cursor.next_lsn, cursor.lag, cursor.name, cursor.hold)


class Log:
    """One log. It is bound to the log's id, so it never reaches a later log of the same name."""

    def __init__(self, nodes: Nodes, log: pb.Log, writers: Writers) -> None:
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

    def _start(self, name: str, start: Start) -> pb.CursorStart:
        if isinstance(start, datetime):
            return pb.CursorStart(from_=pb.READ_FROM_TIME, time_micros=check.moment(name, start))
        if not isinstance(start, str):
            return pb.CursorStart(from_=pb.READ_FROM_LSN, value=self._place(name, start)[0])
        if start not in ("earliest", "tail"):
            raise ValueError(f'{name} must be "earliest", "tail", an LSN, a Position or a datetime, not {start!r}')
        return pb.CursorStart(from_=pb.READ_FROM_TAIL if start == "tail" else pb.READ_FROM_EARLIEST)

    async def info(self, *, linearizable: bool = True) -> LogInfo:
        """Describes the log. linearizable=False accepts an older tail."""
        request = pb.GetLogRequest(id=self.id, allow_stale=not linearizable)
        return log_info((await self._nodes.ask(self._what("describe"), calls.GET_LOG, request)).log, linearizable)

    async def tail(self, *, linearizable: bool = True) -> int:
        """Returns the LSN after all entries that were acknowledged before the call. linearizable=False accepts an older one."""
        request = pb.GetTailRequest(log_id=self.id, level=_level(linearizable, follow=False))
        return (await self._nodes.ask(self._what("get the tail of"), calls.GET_TAIL, request)).tail_lsn

    async def trim(self, before_lsn: int) -> None:
        """Removes the entries before an LSN."""
        request = pb.TrimLogRequest(log_id=self.id, before_lsn=check.integer("before_lsn", before_lsn))
        await self._nodes.change(self._what("trim"), calls.TRIM_LOG, request)

    async def configure(
        self,
        *,
        retention_age: timedelta | None = None,
        retention_bytes: int | None = None,
        max_entry_bytes: int | None = None,
        content_type: str | None = None,
        ttl: timedelta | None = None,
        compaction: bool | Compaction | None = None,
        durability: Durability | None = None,
        encrypt: bool | None = None,
    ) -> None:
        """Changes the settings that are given, and keeps all others. LogConfig describes them. encrypt must be as it is."""
        settings = locals().copy()
        apply_settings(pb.LogConfig(), settings)  # a wrong argument raises before any call
        what = self._what("configure")
        if ttl is not None:
            await require_ttl(self._nodes, what)
        while True:
            log = (await self._nodes.ask(what, calls.GET_LOG, pb.GetLogRequest(id=self.id, id_only=True))).log
            if encrypt not in (None, log.config.encrypt):  # the node would ignore it
                raise refusal("INVALID", f"{what}: encrypt is decided when a log is created, and cannot change")
            log.config.ClearField("ttl_micros")  # to set it again would count as a change
            request = pb.ConfigureLogRequest(log_id=self.id, config_version=log.config_version, config=apply_settings(log.config, settings))
            try:
                await self._nodes.change(what, calls.CONFIGURE_LOG, request, final=["STALE"])
                return
            except RefusedError as error:
                if error.reason != "STALE":
                    raise

    async def fork(self, name: str, *, at: int | Position | None = None) -> "Log":
        """Creates a log that shares this one's entries before at, by default the tail. It has this one's settings."""
        request = pb.ForkLogRequest(log_id=self.id, name=check.name(name), at_lsn=0 if at is None else self._place("at", at)[0])
        return Log(self._nodes, (await self._nodes.change(self._what("fork"), calls.FORK_LOG, request)).log, self._writers)

    async def append(self, data: bytes = b"", *, key: bytes | None = None, headers: Headers = (), tombstone: bool = False) -> int:
        """Stores an entry once, and returns its LSN when it is durable. Concurrent calls share their writes, and keep their order."""
        return await self._writers.append(self.name, self.id, encode_entry(data, key, headers, tombstone))

    async def append_if(self, expected_tail: int | Position, entries: Iterable[bytes | NewEntry], *, id: str | None = None) -> AppendResult:
        """Stores all entries if the first gets the expected LSN, and otherwise raises TailMismatchError.

        A repeat with the same id, expected tail and entries returns the first result. With a newer tail, it stores them again.
        The first entry gets the header wpd.id, and wpd.count too if there are several.
        """
        request = pb.AppendIfRequest(log=self.name, if_log_id=self.id)
        request.if_tail, request.incarnation = self._place("expected_tail", expected_tail)
        return await append_if(self._nodes, request, entries, id)

    async def append_value(self, source: Source, *, headers: Headers = (), writer: AnyWriter | None = None) -> int:
        """Stores up to 2 GiB as one value, whole or not at all, and returns its LSN. source and writer are as in save_snapshot."""
        head = pb.AppendValueRequest(log_id=self.id, headers=message(b"", None, headers, False).headers)
        head.producer.generation = generation_of(writer, self.id)
        await self._nodes.await_tail_starts(self.name)
        return await _upload.append_value(self._nodes, self._what("append a value to"), head, source)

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
        opening = pb.StreamOpen(log_id=self.id)
        if term is not None:
            opening.term = check.integer("term", term)
        if producer is not None:
            opening.producer = check.text("producer", producer, 255)
        if stop_on_error is None:
            stop_on_error = producer is not None
        return Opening(self._writers.open(self.name, opening, check.integer("max_buffer_bytes", max_buffer_bytes), stop_on_error))

    def read(
        self,
        start: Start | None = None,
        end: int | None = None,
        *,
        follow: bool = False,
        linearizable: bool | None = None,
        strict: bool = True,
        cursor: str | None = None,
        max_value_bytes: int = VALUE_BYTES,
        last: int | None = None,
        until: datetime | None = None,
        limit: int | None = None,
        where: str | None = None,
        backward: bool = False,
        on_caught_up: Callable[[], object] | None = None,
    ) -> Reader:
        """Returns the entries from start, by default "earliest", to before the LSN end, or to the tail. With follow, it waits there.

        last starts so many entries before the tail. until ends before a time, and limit after so many entries. where is a filter
        in CEL. backward returns the entries before start, by default the tail, newest first. The loop calls on_caught_up once,
        when it has taken all entries that the log had at the start. wpd.aio awaits an async one.

        By default, the read has all entries that were acknowledged before it, or it fails. linearizable=False accepts what the
        node knows, up to the first open transaction. True waits for open transactions while the node answers, also before it follows.
        strict=False accepts that compaction by key has removed deletions or values which the reader needs, that the log's restore
        has not finished, and that the name of a topic that has grown gives only its partition 0.

        With a cursor, the read starts where that is, and fences the cursor's earlier readers. A new cursor is created at start.
        """
        if isinstance(self._nodes.runtime, Blocking):
            refuse_async("on_caught_up", on_caught_up)
        if backward:
            check.exclusive("backward", follow=follow, cursor=cursor is not None, on_caught_up=on_caught_up is not None)
        if last is not None:
            check.exclusive("last", start=start is not None, backward=backward)
            origin = pb.CursorStart(from_=pb.READ_FROM_LAST if last else pb.READ_FROM_TAIL, value=check.integer("last", last, low=0))
        elif start is None:
            origin = pb.CursorStart(from_=pb.READ_FROM_TAIL if backward else pb.READ_FROM_EARLIEST)
        else:
            origin = self._start("start", start)
        kind = (
            pb.ReadEntriesRequest
            if where is None
            else functools.partial(pb.FilterEntriesRequest, where=check.instance("where", where, str))
        )
        request = kind(
            log_id=self.id, follow=follow, backward=backward, large_values=True, level=_level(linearizable, follow), strict=strict
        )
        request.whole_topic = strict and "~" not in self.name
        request.report_caught_up = on_caught_up is not None
        if cursor is None:
            request.from_ = origin.from_
            request.value = origin.value
            request.time_micros = origin.time_micros
        if cursor is None and isinstance(start, Position):
            request.tombstones_from = start.tombstones_from
            request.level.incarnation = start.incarnation
            request.level.history = start.history
        if end is not None:
            request.to_lsn = check.integer("end", end, low=1 if backward or last else max(origin.value, 1))
        if until is not None:
            request.until_micros = check.moment("until", until)
        if limit is not None:
            request.limit = check.integer("limit", limit)
        reader = Reader(self._nodes, self._what("read"), request, max_value_bytes)
        reader._on_caught_up = on_caught_up
        if cursor is not None:
            reader._open_cursor = functools.partial(self._cursors.open, check.name(cursor), origin)
        if origin.from_ in (pb.READ_FROM_TAIL, pb.READ_FROM_LAST) and not backward:
            reader._start_now(lambda name: name == self.name)
        return reader

    async def get_cursor(self, name: str) -> Cursor:
        """Returns where a cursor is, and fences no reader."""
        return _cursor(await self._cursors.get(check.name(name)))

    def list_cursors(self) -> AsyncIterator[Cursor]:
        """Iterates over the log's cursors, by name."""

        async def page_after(name: str) -> list[Cursor]:
            request = pb.ListCursorsRequest(log_id=self.id, after=name)
            return list(map(_cursor, (await self._nodes.ask(self._what("list the cursors of"), calls.LIST_CURSORS, request)).cursors))

        return listing(page_after)

    async def set_cursor(self, name: str, to: Start, *, hold: bool | None = None) -> None:
        """Creates a cursor or moves it anywhere, which fences its reader. With hold, its unread entries are not trimmed."""
        request = pb.SetCursorRequest(log_id=self.id, name=check.name(name), to=self._start("to", to), hold=hold)
        await self._nodes.change(self._what(f"set cursor {name!r} of"), calls.SET_CURSOR, request)

    async def commit_cursor(self, name: str, position: int | Position) -> None:
        """Moves a cursor forward to its reader's position. It raises FencedError if the cursor has got a newer reader.

        Any other position or LSN counts as that of this handle's last reader of the cursor. If the handle has had none, the
        commit fences no reader, and creates the cursor if necessary.
        """
        lsn, incarnation = self._place("position", position)
        await self._cursors.commit(check.name(name), lsn, incarnation, position._cursor if isinstance(position, Position) else None)

    async def delete_cursor(self, name: str) -> None:
        """Removes a cursor."""
        await self._cursors.delete(check.name(name))

    async def save_snapshot(
        self, source: Source, position: int | Position, *, writer: AnyWriter | None = None, trim: bool = False, keep: int | None = None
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
        head.generation = generation_of(writer, self.id)
        await _upload.save_snapshot(self._nodes, self._what("save a snapshot of"), head, source)

    def read_snapshot(self) -> Opening[Snapshot]:
        """Opens the newest snapshot."""
        return Opening(Snapshot(self._nodes, self._what("read the snapshot of"), self.id)._open())
