"""The client."""

import contextlib
import re
from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from dataclasses import dataclass
from datetime import timedelta
from types import TracebackType
from typing import Protocol

from . import _atomic
from . import _checks as check
from ._encoding import messages
from ._errors import NotFoundError, RefusedError
from ._generated import calls, pb
from ._log import VALUE_BYTES, Log
from ._nodes import Nodes
from ._prefix import PrefixReader
from ._runtime import Asyncio, Opening, Resumable, Runtime, is_interrupt
from ._values import TLS, AppendResult, LogInfo, NewEntry, Position, log_info
from ._writer import Writer

TIMEOUT = 60.0


class BlockingLog(Protocol):
    """A wpd.Log, which wraps a log of the asyncio form."""

    _core: Log


@dataclass(frozen=True)
class AtomicPart:
    """The entries of an atomic append for one log. With expected_tail, the first of them must get that LSN."""

    log: Log | BlockingLog
    entries: Iterable[bytes | NewEntry]
    expected_tail: int | Position | None = None


class Client:
    """The connections to one cluster. Keep one for the whole program."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._writers: set[Writer] = set()
        self._atomic = _atomic.AtomicAppender(nodes)

    async def create_log(
        self,
        name: str,
        *,
        exist_ok: bool = False,
        retention_age: timedelta | None = None,
        retention_bytes: int | None = None,
        max_entry_bytes: int | None = None,
    ) -> Log:
        """Creates an empty log. With exist_ok, it opens an existing one instead, which keeps its own settings."""
        config = pb.LogConfig()
        if retention_age is not None:
            micros = check.instance("retention_age", retention_age, timedelta) // timedelta(microseconds=1)
            config.retention_age_micros = check.integer("retention_age in microseconds", micros, high=2**63 - 1)
        if retention_bytes is not None:
            config.retention_bytes = check.integer("retention_bytes", retention_bytes)
        if max_entry_bytes is not None:
            config.entry_bytes_max = check.integer("max_entry_bytes", max_entry_bytes, high=8 << 20)
        request = pb.CreateLogRequest(name=check.log_name(name), config=config)
        try:
            response = await self._nodes.change(f"create log {name!r}", calls.CREATE_LOG, request, final=["EXISTS"] if exist_ok else [])
        except RefusedError as error:
            # A token may allow to use a log, but not to create it.
            if exist_ok and error.reason in ("EXISTS", "NOT_ALLOWED"):
                with contextlib.suppress(NotFoundError):
                    return await self.open_log(name)
            raise
        return Log(self._nodes, response.log, self._writers)

    async def open_log(self, name: str) -> Log:
        """Returns the handle of an existing log."""
        request = pb.GetLogRequest(name=check.log_or_partition(name), id_only=True)
        return Log(self._nodes, (await self._nodes.ask(f"open log {name!r}", calls.GET_LOG, request)).log, self._writers)

    def list_logs(self, prefix: str = "", *, linearizable: bool = True) -> AsyncIterator[LogInfo]:
        """Iterates over the logs whose names begin with prefix, by name. linearizable=False accepts an older list and older tails."""
        check.instance("prefix", prefix, str)
        after = ""

        async def rest() -> AsyncGenerator[LogInfo, None]:
            nonlocal after
            while True:
                request = pb.ListLogsRequest(prefix=prefix, after=after, allow_stale=not linearizable)
                logs = (await self._nodes.ask("list logs", calls.LIST_LOGS, request)).logs
                if not logs:
                    return
                for log in logs:
                    info = log_info(log, linearizable)
                    after = log.name
                    yield info

        return Resumable(rest)

    async def delete_log(self, name: str) -> None:
        """Deletes a log with its entries, cursors and snapshots."""
        log = await self.open_log(name)
        await self._nodes.remove(f"delete log {name!r}", calls.DELETE_LOG, pb.DeleteLogRequest(log_id=log.id))

    async def append_atomic(self, parts: Iterable[AtomicPart]) -> list[AppendResult]:
        """Stores the entries of all parts, or none. It returns one result for each part."""
        encoded = []
        names = []
        for part in parts:
            handle = check.instance("a part", part, AtomicPart).log
            log = check.instance("a part's log", getattr(handle, "_core", handle), Log)
            if log._nodes is not self._nodes:
                raise ValueError(f"log {log.name!r} was opened by another client")
            tail = 0 if part.expected_tail is None else log._place("expected_tail", part.expected_tail)[0]
            encoded.append(pb.AtomicPart(log_id=log.id, if_tail=tail, entries=messages(part.entries, _atomic.ENTRIES_MAX)))
            names.append(log.name)
        check.integer("the number of parts", len(encoded), high=_atomic.PARTS_MAX)
        await self._nodes.await_tail_starts(*names)
        return await self._atomic.append(encoded)

    def read_prefix(
        self,
        prefix: str,
        start: str = "earliest",
        *,
        follow: bool = False,
        linearizable: bool = True,
        strict: bool = True,
        max_value_bytes: int = VALUE_BYTES,
    ) -> PrefixReader:
        """Returns the entries of all logs whose names begin with prefix. start is "earliest", "tail", or a reader's position.

        linearizable=False ends before open transactions. strict=False goes on after trimmed entries and missed deletions.
        """
        if not re.fullmatch(r"[A-Za-z0-9_-]+", check.instance("start", start, str)):
            raise ValueError(f'start must be "earliest", "tail" or the position of a prefix reader, not {start!r}')
        check.integer("max_value_bytes", max_value_bytes, low=0)
        check.instance("prefix", prefix, str)
        request = pb.ReadPrefixRequest(prefix=prefix, from_=start, follow=follow, allow_stale=not linearizable, strict=strict)
        reader = PrefixReader(self._nodes, request, max_value_bytes)
        if start == "tail":
            reader._start_now(lambda name: name.startswith(prefix))
        return reader

    async def close(self) -> None:
        """Closes the open writers, which flushes them, and then ends all calls and connections."""
        await self.__aexit__(None, None, None)

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self._nodes.close)
            for writer in list(self._writers):
                if is_interrupt(error):
                    stack.push_async_callback(writer._abort)
                else:
                    stack.push_async_exit(writer)


async def open_client(runtime: Runtime, addresses: str | Iterable[str], token: str | None, tls: bool | TLS, timeout: float) -> Client:
    nodes = Nodes(runtime, addresses, token, tls, timeout)
    try:
        await nodes.greet()
    except BaseException:
        await nodes.close()
        raise
    return Client(nodes)


def connect(
    addresses: str | Iterable[str], *, token: str | None = None, tls: bool | TLS = False, timeout: float = TIMEOUT
) -> Opening[Client]:
    """Connects to a cluster at any of the addresses, which are HOST:PORT. One string may have several, with commas.

    A call that breaks is repeated at the next address, until it has got no further for timeout seconds.
    """
    return Opening(open_client(Asyncio(), addresses, token, tls, timeout))
