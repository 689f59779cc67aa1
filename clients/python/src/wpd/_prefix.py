"""The reader of all logs under a prefix."""

import collections
from collections.abc import AsyncIterator

from ._download import Download
from ._errors import DataLossError, DeletedError, TrimmedError, missed_deletions
from ._generated import calls, pb
from ._nodes import Nodes, logger
from ._reader import BaseReader
from ._runtime import Loop
from ._values import DeletedLog, PrefixEntry, PrefixPage, PrefixTrim

# A reader forgets the LSNs of the logs that have had no entry for longest, so that deleted logs do not add up.
_LAST_LSNS_MAX = 65_536


class PrefixReader(BaseReader[PrefixEntry, str]):
    """The entries of all logs under a prefix. A log's entries are in order, and there is no order between logs.

    To store a position, use pages: position moves only at the end of each. After a TrimmedError or a DataLossError that
    has resume, another loop goes on after the missing entries.
    """

    def __init__(self, nodes: Nodes, request: pb.ReadPrefixRequest, max_value_bytes: int) -> None:
        what = f"read prefix {request.prefix!r}"
        super().__init__(nodes, what, Download(nodes, what, calls.READ_PREFIX, lambda: request, patient=request.follow), max_value_bytes)
        self._request = request  # its start is the position after the last response
        self._before = request.from_  # the position before that
        self._caught_up = False
        self._page: PrefixPage | None = None  # of the last response, without entries, until its notices are told
        # By log id, because entries can come again after a broken call: see PrefixPage.may_repeat.
        self._last_lsns: collections.OrderedDict[int, int] = collections.OrderedDict()

    def _position(self) -> str | None:
        position = self._before if self._ready or self._held or self._page else self._request.from_
        return None if position in ("earliest", "tail") else position

    def pages(self) -> AsyncIterator[PrefixPage]:
        """Iterates over pages instead of entries. A page has its position, and says which unread entries are gone.

        A loop over entries tells that only in a warning of the logger "wpd".
        """
        return Loop(self._next_page, self._leave)

    async def _next_page(self) -> PrefixPage:
        """If it is interrupted, the next call goes on with the same page."""
        while not self._ended and (self._held or not (self._page or self._ready)):
            await self._step()
        if self._ended:
            raise StopAsyncIteration
        page = self._open_page()
        page.entries.extend(self._drain())
        self._page = None
        return page

    async def _step(self) -> None:
        try:
            await super()._step()
        except (TrimmedError, DataLossError) as gap:
            self._request.from_ = gap.resume or self._request.from_
            raise

    async def _receive(self) -> None:
        response: pb.ReadPrefixResponse | None = await self._download.receive()
        if response is None:
            self._ended = True
            return
        if self._request.strict and response.missed_deletions:
            raise missed_deletions(self._what, f"of log {response.missed_deletions[0]!r}")
        entries = []
        for run in response.logs:
            log = run.log
            log_id = run.log_id
            last = self._last_lsns.get(log_id, 0)
            entries += [PrefixEntry(message, log, log_id) for message in run.entries if message.lsn > last]
        is_first = self._position() is None and not entries
        self._before = response.position if is_first else self._request.from_
        self._page = self._page_of(response)
        self._take(entries)
        self._note_lsns(response)
        self._request.from_ = response.position
        self._caught_up |= response.caught_up

    def _open_page(self) -> PrefixPage:
        """Returns the page of the entries that are held. If its notices were told already, the page has none."""
        self._page = self._page or self._page_of(pb.ReadPrefixResponse(position=self._request.from_))
        return self._page

    def _page_of(self, response: pb.ReadPrefixResponse) -> PrefixPage:
        return PrefixPage(
            entries=[],
            position=response.position,
            caught_up=response.caught_up and not self._caught_up,  # each call says it again
            deleted_logs=[DeletedLog(deleted.log, deleted.log_id) for deleted in response.deleted_logs],
            trimmed=[PrefixTrim(trim.log, trim.log_id, trim.from_lsn, trim.to_lsn) for trim in response.trimmed],
            may_have_missed=response.may_have_missed,
            may_repeat=list(response.may_repeat),
            missed_deletions=list(response.missed_deletions),
        )

    def _note_lsns(self, response: pb.ReadPrefixResponse) -> None:
        for run in response.logs:
            self._last_lsns[run.log_id] = max(self._last_lsns.get(run.log_id, 0), run.entries[-1].lsn)
            self._last_lsns.move_to_end(run.log_id)
        while len(self._last_lsns) > _LAST_LSNS_MAX:
            self._last_lsns.popitem(last=False)

    async def _notify(self) -> None:
        page = self._page
        if not page:
            return
        if page.deleted_logs:
            logger.warning("%s: logs were deleted with unread entries: %s", self._what, ", ".join(d.log for d in page.deleted_logs))
        if page.trimmed:
            logger.warning("%s: unread entries were trimmed in: %s", self._what, ", ".join(trim.log for trim in page.trimmed))
        if page.may_have_missed:
            logger.warning(
                "%s: unread entries may have been deleted or trimmed: the position is too old to tell, or from below feature level 9",
                self._what,
            )
        self._page = None

    async def _release_value(self, entry: PrefixEntry) -> None:
        """If the value is gone, the page gets a notice."""
        try:
            await self._read_value(entry, pb.ReadValueRequest(log_id=entry.log_id, lsn=entry.lsn))
        except TrimmedError:
            self._open_page().trimmed.append(PrefixTrim(entry.log, entry.log_id, entry.lsn, entry.lsn + 1))
            self._held.popleft()
        except DeletedError:
            deleted_logs = self._open_page().deleted_logs
            if DeletedLog(entry.log, entry.log_id) not in deleted_logs:
                deleted_logs.append(DeletedLog(entry.log, entry.log_id))
            self._held.popleft()
