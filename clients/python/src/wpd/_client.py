"""The client."""

import re
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass
from datetime import timedelta
from typing import Protocol
from urllib.parse import quote

from . import _atomic, _log, _process
from . import _checks as check
from ._config import Compaction, Durability, LogConfig, LogInfo, apply_settings, log_info, require_ttl
from ._encoding import messages
from ._errors import ExistsError, refusal
from ._generated import calls, pb
from ._log import Log
from ._nodes import Nodes, Retry
from ._prefix import PrefixReader
from ._reader import VALUE_BYTES
from ._runtime import Asyncio, Closable, Opening
from ._security import TLS, Token, TokenFile, Tokens, sign_link
from ._subscription import Order, first_pull
from ._values import AppendResult, NewEntry, Position
from ._worker import Flag, Handler, Worker
from ._writer import AnyWriter, Writers, generation_of

TIMEOUT = 60.0
_LINK_LIFETIME = timedelta(minutes=15)
_LINK_LIFETIME_MAX = timedelta(days=7)


class BlockingLog(Protocol):
    """A wpd.Log, which wraps a log of the asyncio form."""

    _core: Log


@dataclass(frozen=True)
class AtomicPart:
    """The entries of an atomic append for one log. With expected_tail, the first of them must get that LSN."""

    log: Log | BlockingLog
    entries: Iterable[bytes | NewEntry]
    expected_tail: int | Position | None = None


class Client(Closable):
    """The connections to one cluster. Keep one for the whole program.

    Closing it shuts its workers down, flushes its writers, and ends all calls.
    """

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._writers = Writers(nodes)
        self._workers: set[Worker] = set()
        self._atomic = _atomic.AtomicAppender(nodes)
        self._signer = ""  # the last secret that a node has accepted for links

    async def create_log(
        self,
        name: str,
        *,
        exist_ok: bool = False,
        retention_age: timedelta | None = None,
        retention_bytes: int | None = None,
        max_entry_bytes: int | None = None,
        content_type: str | None = None,
        ttl: timedelta | None = None,
        compaction: bool | Compaction | None = None,
        durability: Durability | None = None,
        encrypt: bool | None = None,
    ) -> Log:
        """Creates an empty log with the settings of LogConfig. With exist_ok, it opens an existing one instead, which keeps its own."""
        config = apply_settings(pb.LogConfig(), locals())
        request = pb.CreateLogRequest(name=check.name(name), config=config, exist_ok=exist_ok)
        what = f"create log {name!r}"
        if ttl:
            await require_ttl(self._nodes, what)
        try:
            return Log(self._nodes, (await self._nodes.change(what, calls.CREATE_LOG, request)).log, self._writers)
        except ExistsError:
            if not exist_ok or encrypt:
                raise
        return await self.open_log(name)  # a node of 0.8.0 ignores exist_ok

    async def open_log(self, name: str) -> Log:
        """Returns the handle of an existing log."""
        request = pb.GetLogRequest(name=check.name(name), id_only=True)
        return Log(self._nodes, (await self._nodes.ask(f"open log {name!r}", calls.GET_LOG, request)).log, self._writers)

    def list_logs(self, prefix: str = "", *, linearizable: bool = True) -> AsyncIterator[LogInfo]:
        """Iterates over the logs whose names begin with prefix, by name. linearizable=False accepts an older list and older tails."""
        check.instance("prefix", prefix, str)

        async def page_after(name: str) -> list[LogInfo]:
            request = pb.ListLogsRequest(prefix=prefix, after=name, allow_stale=not linearizable)
            return [log_info(log, linearizable) for log in (await self._nodes.ask("list logs", calls.LIST_LOGS, request)).logs]

        return _log.listing(page_after)

    async def delete_log(self, name: str) -> None:
        """Deletes a log with its entries, cursors and snapshots."""
        log = await self.open_log(name)
        await self._nodes.remove(f"delete log {name!r}", calls.DELETE_LOG, pb.DeleteLogRequest(log_id=log.id))

    async def close_log(self, name: str, *, writer: AnyWriter | None = None) -> None:
        """Makes a log refuse all further entries, for ever. Its followers then end. An exclusive log needs its writer."""
        log = await self.open_log(name)
        request = pb.CloseLogRequest(log_id=log.id, generation=generation_of(writer, log.id))
        await self._nodes.change(f"close log {name!r}", calls.CLOSE_LOG, request)

    async def append_if(
        self, name: str, expected_tail: int, entries: Iterable[bytes | NewEntry], *, id: str | None = None, create: bool | LogConfig = False
    ) -> AppendResult:
        """Is Log.append_if by name. With create, a missing log counts as empty, and is created if expected_tail is 1."""
        request = pb.AppendIfRequest(log=check.name(name), if_tail=check.integer("expected_tail", expected_tail))
        if create is not False:
            request.create.SetInParent()
            apply_settings(request.create, {} if create is True else vars(check.instance("create", create, LogConfig)))
        if request.create.ttl_micros:
            await require_ttl(self._nodes, f"create log {name!r}")
        return await _log.append_if(self._nodes, request, entries, id)

    async def append_atomic(self, parts: Iterable[AtomicPart], *, id: str | None = None, sequence: int = 0) -> list[AppendResult]:
        """Stores the entries of all parts, or none, and returns a result for each. An unchanged repeat with an id gets the same."""
        request = pb.AppendAtomicRequest(sequence=check.integer("sequence", sequence, low=0))
        if id is not None:
            request.id = check.text("id", id, 512)
        elif sequence:
            raise ValueError("sequence needs id")
        names = []
        for part in parts:
            handle = check.instance("a part", part, AtomicPart).log
            log = check.instance("a part's log", getattr(handle, "_core", handle), Log)
            if log._nodes is not self._nodes:
                raise ValueError(f"log {log.name!r} was opened by another client")
            tail = 0 if part.expected_tail is None else log._place("expected_tail", part.expected_tail)[0]
            request.parts.add(log_id=log.id, if_tail=tail, entries=messages(part.entries, _atomic.ENTRIES_MAX))
            names.append(log.name)
        check.integer("the number of parts", len(names), high=_atomic.PARTS_MAX)
        await self._nodes.await_tail_starts(*names)
        return [AppendResult(part.from_lsn, part.to_lsn) for part in (await self._atomic.append(request)).parts]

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
        check.instance("prefix", prefix, str)
        request = pb.ReadPrefixRequest(prefix=prefix, from_=start, follow=follow, allow_stale=not linearizable, strict=strict)
        reader = PrefixReader(self._nodes, request, max_value_bytes)
        if start == "tail":
            reader._start_now(lambda name: name.startswith(prefix))
        return reader

    async def work(
        self,
        name: str,
        handler: Handler,
        *,
        log: str | None = None,
        prefix: str | None = None,
        concurrency: int = 1,
        order: Order | None = None,
        start: str | int = "earliest",
        max_attempts: int | None = None,
        dead_letters: str | None = None,
        lease: timedelta | None = None,
        max_value_bytes: int = VALUE_BYTES,
        stop: Flag | None = None,
    ) -> None:
        """Is a worker of the subscription of a log or a prefix, which its first use creates. All its workers share the entries.

        An entry is done when the handler returns. If it raises, the entry is tried again later. The blocking form calls it in
        concurrency threads. With asyncio, the handler is cancelled if its lease is lost, so that another worker may have the entry.

        order says which entries wait for each other: by default "log" for a prefix, and "key" for a log. start is where a new
        subscription begins: "earliest", "tail", an LSN, or the position of a prefix reader. After max_attempts failures, an entry is
        appended to the log dead_letters. lease, by default 30 seconds, is how long the entries of a dead worker wait for another.

        The worker outlasts any outage. It shuts down at Ctrl-C, a cancellation, the event stop or the client's close, and once its
        log is closed and done. It then waits until the running handlers have finished, and their outcomes are durable.
        """
        first = first_pull(name, log, prefix, order, start, max_attempts, dead_letters, lease)
        Retry(self._nodes, f"work on subscription {name!r}").check_usable()
        worker = Worker(self._nodes, first, handler, concurrency, max_value_bytes, stop)
        self._workers.add(worker)
        try:
            await worker.run()
        finally:
            self._workers.discard(worker)

    async def link(self, base_url: str, name: str, *, lifetime: timedelta | None = None) -> str:
        """Returns a URL at which a browser can read a log, by default for 15 minutes. base_url is that of the HTTP API."""
        return await self._link(base_url, f"/{quote(check.name(name))}?", {"log": name}, lifetime)

    async def prefix_link(self, base_url: str, prefix: str, *, lifetime: timedelta | None = None) -> str:
        """Is like link, for all logs under a prefix."""
        return await self._link(base_url, f"?prefix={quote(check.text('prefix', prefix, 255))}&", {"prefix": prefix}, lifetime)

    async def _link(self, base_url: str, target: str, scope: dict[str, str], lifetime: timedelta | None) -> str:
        if not re.fullmatch(r"https?://[^\s/?#]+[^\s?#]*", check.instance("base_url", base_url, str)):
            raise ValueError("base_url must be http://HOST or https://HOST, perhaps with a path, and without a query")
        lifetime = _LINK_LIFETIME if lifetime is None else check.instance("lifetime", lifetime, timedelta)
        if not timedelta(0) < lifetime <= _LINK_LIFETIME_MAX:
            raise ValueError(f"lifetime must be above 0 and at most {_LINK_LIFETIME_MAX.days} days, not {lifetime}")
        retry = Retry(self._nodes, "make a link")
        secret = await retry.repeat(retry.current_secret)
        if not secret.startswith("wpd_"):
            problem = "a link is signed with the secret of a stored token, and this client has none"
            advice = "create a token with wpd token create, and connect with it"
            raise refusal("INVALID", f"{problem} (OIDC, certificates and the root token cannot sign): {advice}")
        if secret != self._signer:
            if not (await retry.unary(calls.HELLO, pb.HelloRequest())).signs_links:
                condition = "once all nodes run 0.9 or later and wpd cluster upgrade has raised the feature level to 9"
                raise refusal("INVALID", f"this token cannot sign links: {condition}, create a new token with wpd token create")
            secret = retry.secret
            self._signer = secret
        return f"{base_url.rstrip('/')}/v1/entries{target}link={sign_link(secret, self._nodes.cluster_id, lifetime.total_seconds(), scope)}"

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        workers = [] if _process.forked else list(self._workers)  # a fork lacks their threads
        if any(self._nodes.runtime.caller() in worker.slots for worker in workers):
            raise RuntimeError("a handler cannot close its client, which would wait for it: pass an event to work as stop, and set that")
        for worker in workers:
            worker.stop()
        try:
            for worker in workers:  # before the writers, because their handlers may append
                await worker.ended.wait()
            await self._writers.__aexit__(kind, error, traceback)
        finally:
            await self._nodes.close()


async def open_client(nodes: Nodes) -> Client:
    try:
        await nodes.greet()
    except BaseException:
        await nodes.close()
        raise
    return Client(nodes)


def connect(
    addresses: str | Iterable[str], *, token: Token = None, token_file: TokenFile = None, tls: bool | TLS = False, timeout: float = TIMEOUT
) -> Opening[Client]:
    """Connects to a cluster at any of the addresses, which are HOST:PORT. One string may have several, with commas.

    A call that breaks is repeated at the next address, until it has got no further for timeout seconds. If token is a function,
    each attempt calls it in another thread, or with wpd.aio awaits it if it is async. Each also reads token_file.
    """
    return Opening(open_client(Nodes(Asyncio(), addresses, Tokens(token, token_file), tls, timeout)))
