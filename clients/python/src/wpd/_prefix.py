"""The reader of all logs under a prefix."""

from ._download import Download
from ._errors import DeletedError, TrimmedError, WpdError
from ._generated import calls, pb
from ._nodes import Nodes
from ._reader import BaseReader, missed_deletions
from ._values import PrefixEntry


class PrefixReader(BaseReader[PrefixEntry, str]):
    """The entries of all logs under a prefix, each once. A log's entries are in order, and there is no order between logs."""

    def __init__(self, nodes: Nodes, request: pb.ReadPrefixRequest, max_value_bytes: int) -> None:
        self._what = f"read prefix {request.prefix!r}"

        def resumed() -> pb.ReadPrefixRequest:
            copy = pb.ReadPrefixRequest()
            copy.CopyFrom(request)
            copy.from_ = self._after
            return copy

        super().__init__(nodes, Download(nodes, self._what, calls.READ_PREFIX, resumed, patient=request.follow), max_value_bytes)
        self._strict = request.strict
        self._before = request.from_  # the position before the last response
        self._after = request.from_
        self._last_lsns: dict[int, int] = {}  # by log id, because entries can come again after a broken call

    @property
    def position(self) -> str:
        """Where to go on. A read from there misses no entry, but may repeat some that this reader has returned."""
        if not self._placed:
            raise WpdError(f"{self._what}: the position is not known until the reader is entered, or iterated")
        return self._before if self._ready or self._held else self._after

    @property
    def _placed(self) -> bool:
        return self._after not in ("earliest", "tail")

    async def _receive(self) -> None:
        response: pb.ReadPrefixResponse | None = await self._download.receive()
        if response is None:
            self._ended = True
            return
        if self._strict and response.missed_deletions:
            raise missed_deletions(self._what, f"of log {response.missed_deletions[0]!r}")
        entries = []
        for run in response.logs:
            log = run.log
            log_id = run.log_id
            last = self._last_lsns.get(log_id, 0)
            entries += [PrefixEntry(message, log, log_id) for message in run.entries if message.lsn > last]
        self._take(entries)
        for run in response.logs:
            self._last_lsns[run.log_id] = max(self._last_lsns.get(run.log_id, 0), run.entries[-1].lsn)
        self._before = self._after
        self._after = response.position

    async def _release_value(self) -> None:
        try:
            await super()._release_value()
        except (TrimmedError, DeletedError):
            self._held.popleft()  # A read of a prefix leaves out all else that is removed ahead of it, too.

    def _value_request(self, entry: PrefixEntry) -> pb.ReadValueRequest:
        return pb.ReadValueRequest(log_id=entry.log_id, lsn=entry.lsn)
