"""The reader of one log."""

import asyncio
import contextlib
import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from ._download import Download
from ._errors import DataLossError, missed_deletions, outdated_node
from ._generated import calls, pb
from ._method import Method
from ._nodes import Nodes, logger
from ._reader import BaseReader
from ._runtime import Blocking, refuse_async
from ._values import Entry, Position

ReadRequest = pb.ReadEntriesRequest | pb.FilterEntriesRequest
ReadResponse = pb.ReadEntriesResponse | pb.FilterEntriesResponse

_HOLDS_NOTHING = 2**64 - 1  # the tombstones_from of a reader that has no entry yet


class Reader(BaseReader[Entry, Position]):
    """The entries of one log, in order. It goes on through broken connections without a gap or a repeat."""

    def __init__(self, nodes: Nodes, what: str, request: ReadRequest, max_value_bytes: int) -> None:
        self._method: Method[Any, Any] = calls.FILTER_ENTRIES if isinstance(request, pb.FilterEntriesRequest) else calls.READ_ENTRIES
        super().__init__(nodes, what, Download(nodes, what, self._method, lambda: request, patient=request.follow), max_value_bytes)
        self._download.awaits_transactions = request.level.linearizable and not request.level.by_default and not request.follow
        self._request = request  # its start and its limit move on with each response
        self._is_complete = False  # it has reached its limit
        self._warnings: set[str] = set()
        self._on_caught_up: Callable[[], object] | None = None  # until it is called
        self._callback: asyncio.Task[object] | None = None  # runs an async one, so that the timeout of a poll does not cancel it
        self._open_cursor: Callable[[Reader], Awaitable[pb.Cursor]] | None = None  # until it is open
        self._cursor: tuple[str, int] | None = None  # its name and epoch

    def _position(self) -> Position | None:
        request = self._request
        if request.from_ != pb.READ_FROM_LSN or self._open_cursor:
            return None
        lsn = request.value
        if unread := self._ready or self._held:
            lsn = unread[0].lsn + 1 if request.backward else unread[0].lsn
        in_first_pass = (request.backward or lsn < request.tombstones_from) and request.tombstones_from < _HOLDS_NOTHING
        tombstones_from = request.tombstones_from if in_first_pass else 0
        return Position(request.log_id, lsn, request.level.incarnation, tombstones_from, request.level.history, self._cursor)

    async def _receive(self) -> None:
        request = self._request
        if self._open_cursor:
            cursor = await self._open_cursor(self)
            self._cursor = (cursor.name, cursor.epoch)
            request.from_ = pb.READ_FROM_LSN
            request.value = cursor.next_lsn
            request.tombstones_from = cursor.tombstones_from
            self._open_cursor = None
        is_placed = request.from_ == pb.READ_FROM_LSN
        is_past_end = is_placed and not request.backward and 0 < request.to_lsn < request.value  # at to_lsn, the node may still refuse
        if self._is_complete or is_past_end:
            self._download.close()
        try:
            response = await self._download.receive()
        except DataLossError as loss:
            edge = loss.to_lsn if request.backward else loss.from_lsn
            has_overtaken = edge < request.value if request.backward else request.value < edge
            if not is_placed or not edge or not has_overtaken:
                raise
            response = await self._read_up_to(edge)  # the read then meets the loss again
            if response is None:
                raise
        if response is None:
            self._ended = True
        else:
            self._accept(response)

    async def _read_up_to(self, edge: int) -> ReadResponse | None:
        """Returns the first of the responses that an error has overtaken."""
        request = type(self._request).FromString(self._request.SerializeToString())
        request.to_lsn = edge
        with contextlib.closing(Download(self._nodes, self._what, self._method, lambda: request)) as download:
            response = await download.receive()
            while response and response.next_lsn == request.value:
                response = await download.receive()
        return response

    def _check_node(self, response: ReadResponse) -> None:
        """A node of 0.8.0 ignores the fields that it does not know, counts LSNs for the last n, and is never strict."""
        request = self._request
        has_filter = self._method is calls.FILTER_ENTRIES  # such a node would pass the final entry of a large value for the value
        lacks_option = (has_filter or request.backward or request.from_ == pb.READ_FROM_LAST) and not response.HasField("backward")
        lacks_caught_up = request.report_caught_up and not response.HasField("caught_up")
        if self._download.responses == 1 and (lacks_option or lacks_caught_up):
            raise outdated_node(f"{self._what} with last, where, backward or on_caught_up")
        dropped = response.cleaned.dropped_tombstone_lsn
        if request.strict and not response.HasField("tombstones_from") and 0 < request.value <= dropped:
            raise missed_deletions(self._what, f"up to LSN {dropped}")

    def _accept(self, response: ReadResponse) -> None:
        self._check_node(response)
        request = self._request
        entries = list(map(Entry, response.entries))
        self._take(entries)
        request.from_ = pb.READ_FROM_LSN
        request.value = response.next_lsn
        request.tombstones_from = response.tombstones_from
        request.level.incarnation = response.incarnation
        request.level.history = response.history or request.level.history
        if entries or request.backward:  # until then, the start may lie in the future
            request.time_micros = 0
        if request.limit:
            request.limit -= len(entries)
            self._is_complete = not request.limit
        if response.caught_up:
            request.report_caught_up = False
        for warning in set(getattr(response, "warnings", ())) - self._warnings:
            logger.warning("%s: %s", self._what, warning)
            self._warnings.add(warning)

    async def _notify(self) -> None:
        callback = self._on_caught_up
        if callback and not self._request.report_caught_up and not self._ready and not self._held:
            self._on_caught_up = None
            result = callback()
            if isinstance(self._nodes.runtime, Blocking):
                refuse_async("on_caught_up", result)
            elif inspect.iscoroutine(result):
                self._callback = asyncio.create_task(result)
        if task := self._callback:
            await asyncio.wait([task])
            self._callback = None
            task.result()

    async def _release_value(self, entry: Entry) -> None:
        request = pb.ReadValueRequest(log_id=self._request.log_id, lsn=entry.lsn, incarnation=self._request.level.incarnation)
        await self._read_value(entry, request)
