"""The connections of a client, and the repetition of calls at the next node."""

import asyncio
import contextlib
import functools
import logging
import math
import random
import re
import time
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator
from typing import Any, TypeVar

from . import _checks as check
from . import _process, _security
from ._errors import DeletedError, Failure, NotFoundError, UnavailableError, WpdError, refusal, unknown_outcome
from ._generated import calls, pb
from ._method import Method, Request, Response
from ._runtime import Requests, Runtime, Stream, refuse_async
from ._security import TLS, Tokens
from ._watchdog import Watchdog

T = TypeVar("T")

logger = logging.getLogger("wpd")

_CONNECT_SECONDS = 5
_CHANNEL_OPTIONS = [
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.min_reconnect_backoff_ms", _CONNECT_SECONDS * 1000),  # despite its name, the timeout of a connection attempt
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),  # like the wpd command; otherwise https_proxy would get even the loopback's tokens
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.http2.bdp_probe", 0),  # it would enlarge the window, which is what a stalled reader holds, almost without limit
    ("grpc.http2.lookahead_bytes", 4 << 20),  # the window of each stream
    ("grpc.max_receive_message_length", 128 << 20),
    ("grpc.max_metadata_size", 64 << 10),
]
_ADDRESS = re.compile(r"(\[[^\s\]]+\]|[^\s:/,]+):(\d{1,5})")
_STREAMS_MAX = 128  # on one connection; a node allows 256 by default, and counts an ended one a little longer
_REDIAL_SECONDS = 0.5
_PAUSE_MIN = 0.02
_PAUSE_MAX = 1.0
_PROBES = 10  # in one timeout
_WARN_AFTER = 2.0
_WARN_EVERY = 30.0


def _parse_addresses(addresses: str | Iterable[str]) -> list[str]:
    listed = addresses.split(",") if isinstance(addresses, str) else addresses
    parsed = [check.instance("an address", address, str).strip() for address in listed]
    if not parsed:
        raise ValueError("addresses is empty: give at least one HOST:PORT")
    for address in parsed:
        match = _ADDRESS.fullmatch(address)
        if not match or not 0 < int(match[2]) < 65536:
            raise ValueError(f"an address must be HOST:PORT, such as 127.0.0.1:7070; got {address!r}")
    return parsed


class Connection:
    def __init__(self, address: str, channel: Any) -> None:
        self.address = address
        self.channel = channel
        self.streams: weakref.WeakSet[Stream[Any]] = weakref.WeakSet()
        self.dialled = time.monotonic()
        self.retired = False  # it takes no more calls
        _process.connections.add(self)


class Nodes:
    """All calls go to one node, until one of them breaks there."""

    def __init__(self, runtime: Runtime, addresses: str | Iterable[str], tokens: Tokens, tls: bool | TLS, timeout: float) -> None:
        _process.begin()
        self.runtime = runtime
        self.timeout = check.seconds("timeout", timeout)
        self.tokens = tokens
        self._addresses = _parse_addresses(addresses)
        self._current = 0
        self._connections: set[Connection] = set()
        if tls is False:
            remote = [address for address in self._addresses if not _security.is_loopback(address)]
            if remote and tokens.is_given:
                raise ValueError(f"a token for {remote[0]} needs tls: without it, tokens are sent only to the loopback")
            self._dial = functools.partial(runtime.grpc.insecure_channel, options=_CHANNEL_OPTIONS)
        else:
            settings = TLS() if tls is True else check.instance("tls", tls, TLS)
            options: list[tuple[str, object]] = [*_CHANNEL_OPTIONS]
            if settings.server_name is not None:
                options.append(("grpc.ssl_target_name_override", check.text("TLS.server_name", settings.server_name, 255)))
            self._dial = functools.partial(runtime.grpc.secure_channel, credentials=_security.credentials(settings), options=options)
        self.cluster_id = ""
        self.closed = False
        self.closing = runtime.event()
        self.watchdog = Watchdog(runtime)
        # With asyncio, the tasks in which readers find their start at the tail. Each has a test for the names of its logs.
        self.tail_starts: dict[asyncio.Task[Any], Callable[[str], bool]] = {}

    async def greet(self) -> None:
        """Waits for a node. All later calls are refused by any other cluster, where the ids of logs mean other logs."""
        retry = Retry(self, "connect")
        retry.timeout = min(self.timeout, _CONNECT_SECONDS + _CONNECT_SECONDS * len(self._addresses))
        self.cluster_id = (await retry.unary(calls.HELLO, pb.HelloRequest())).cluster_id

    def connection(self) -> Connection:
        """Returns a connection to the current node that has room for a further stream."""
        address = self._addresses[self._current]
        for connection in self._connections.copy():
            if connection.address == address and not connection.retired and len(connection.streams) < _STREAMS_MAX:
                return connection
        connection = Connection(address, self._dial(f"dns:///{address}"))
        self._connections.add(connection)
        return connection

    async def leave(self, failed: Connection, *, unconnected: bool) -> None:
        """Goes on to the next node. A channel without a connection is replaced, because it would look up its name ever more rarely."""
        if failed.address == self._addresses[self._current]:
            self._current = (self._current + 1) % len(self._addresses)
        if unconnected and time.monotonic() > failed.dialled + _REDIAL_SECONDS:
            failed.retired = True
        for connection in self._connections.copy():
            if connection.retired and not connection.streams:
                self._connections.discard(connection)
                await self.runtime.close(connection)

    async def await_tail_starts(self, *logs: str, patient: bool = False) -> None:
        """Precedes an append to these logs. Otherwise it could overtake an earlier read from the tail, which would miss it."""
        tasks = [task for task, reads in self.tail_starts.items() if any(map(reads, logs))]
        if tasks:
            _, pending = await asyncio.wait(tasks, timeout=None if patient else self.timeout)
            if pending:
                raise UnavailableError(f"append: an earlier read from the tail has not found its start for {self.timeout:g} s")

    async def ask(self, what: str, method: Method[Request, Response], request: Request) -> Response:
        """Makes a call that changes nothing, or whose change does not matter if the call fails."""
        return await Retry(self, what).unary(method, request)

    async def change(self, what: str, method: Method[Request, Response], request: Request, final: Collection[str] = ()) -> Response:
        """Makes a call that is safe to repeat. The reasons in final are true of earlier attempts too."""
        return await Retry(self, what, changes=True, final=final).unary(method, request)

    async def remove(self, what: str, method: Method[Request, Response], request: Request) -> None:
        """Makes a call that deletes something. If a repeat finds nothing, the call has succeeded."""
        retry = Retry(self, what, changes=True, final=["NOT_FOUND", "DELETED"])
        try:
            await retry.unary(method, request)
        except (NotFoundError, DeletedError):
            if not retry.in_doubt:
                raise

    async def close(self) -> None:
        self.closed = True
        if not _process.forked:
            self.closing.set()
            for connection in self._connections.copy():
                await self.runtime.close(connection)


class Retry:
    """The attempts of one call. It fails once it has waited for the client's timeout without progress."""

    def __init__(self, nodes: Nodes, what: str, *, changes: bool = False, final: Collection[str] = ()) -> None:
        self._nodes = nodes
        self._changes = changes
        self._final = final
        self.cause = ""  # the last failure, with its node
        self.what = what
        self.timeout = nodes.timeout
        self.in_doubt = False  # an attempt may have made the change
        self.secret = ""  # the token of the last attempt
        self.abandoned = False  # its reader or writer is closed, and must not wait for a token
        self._connection: Connection | None = None  # of the last attempt, if that had a token
        self.progress()

    def progress(self) -> None:
        self.since = math.inf  # when the wait began that has met a failure
        self._warn_at = math.inf
        self._pause = _PAUSE_MIN

    async def current_secret(self) -> str:
        """A function that hangs, or fails after it has once worked, is like a node that does so."""
        tokens = self._nodes.tokens
        if not tokens.function:
            tokens.read_file()
            return tokens.last
        since = min(self.since, time.monotonic())

        def gives_up() -> bool:
            return self.abandoned or self._nodes.closed or time.monotonic() > since + self.timeout

        outcome = await self._nodes.runtime.ask(tokens.function, gives_up)
        if outcome is None:
            self.since = since
            raise Failure("DEADLINE_EXCEEDED", "the token function does not return", "UNAVAILABLE")
        if not outcome.exception():
            refuse_async("token", outcome.result())
        try:
            secret = _security.secret_of(outcome.result())
        except Exception as error:
            if not tokens.last:
                raise refusal("UNAUTHENTICATED", f"get the token: {error}") from error
            self.since = since
            raise Failure("UNAVAILABLE", f"the token function has failed: {error!r}", "UNAVAILABLE") from error
        tokens.last = secret
        return secret

    def check_usable(self) -> None:
        if _process.forked:
            raise _process.fork_error()
        self._nodes.runtime.caller()
        if self._nodes.closed:
            raise self.verdict(refusal("CLOSED", f"{self.what}: the client is closed"))

    async def open(self, method: Method[Any, Response], requests: Requests, deadline: float | None = None) -> Stream[Response]:
        """Begins an attempt at the current node. The last gets time enough to fail for its own cause, which tells whether it was sent."""
        self.check_usable()
        self._connection = None
        self.secret = await self.current_secret()
        self.check_usable()  # the client may have closed meanwhile
        self._connection = self._nodes.connection()
        return self._stream(self._connection, method, requests, deadline and max(deadline - time.monotonic(), 1))

    def _stream(self, connection: object, method: Method[Any, Response], requests: Requests, timeout: float | None) -> Stream[Response]:
        headers = {"wpd-cluster": self._nodes.cluster_id, "authorization": self.secret and f"Bearer {self.secret}"}
        metadata = tuple((name, value) for name, value in headers.items() if value)
        return self._nodes.runtime.stream(connection, method, requests, metadata=metadata, timeout=timeout)

    @contextlib.contextmanager
    def limit(self, stream: Stream[Any], since: float | Callable[[], float]) -> Iterator[None]:
        """Cancels the stream if a wait lasts for the timeout. since is the wait's start, or infinite while there is none."""
        start = since if callable(since) else lambda: since

        def is_overdue() -> bool:
            return time.monotonic() > start() + self.timeout

        try:
            with self._nodes.watchdog.watch(is_overdue, stream.close):
                yield
        except Failure as failure:
            self.since = min(self.since, start())
            if failure.code == "CANCELLED" and is_overdue():
                raise Failure("DEADLINE_EXCEEDED", "the node does not answer") from None
            raise

    @contextlib.contextmanager
    def probe(self, stream: Stream[Any]) -> Iterator[None]:
        """Is like limit, for a wait that may last as long as the stream's node answers other calls."""
        connection = self._connection
        pause = self.timeout / _PROBES
        answered = time.monotonic()
        silent_since = math.inf  # while a probe has no answer

        async def greet() -> None:
            nonlocal answered, silent_since
            try:
                with contextlib.closing(self._stream(connection, calls.HELLO, b"", self.timeout + 1)) as hello:
                    await _only_response(hello)
            except Failure as failure:
                if not failure.reason:  # the node has not answered, and the limit will report that
                    return
            answered = time.monotonic()
            silent_since = math.inf

        def start() -> None:
            nonlocal silent_since
            silent_since = time.monotonic() - pause
            self._greeting = self._nodes.runtime.spawn(greet())

        def is_due() -> bool:
            return silent_since == math.inf and time.monotonic() > answered + pause

        with self._nodes.watchdog.watch(is_due, start), self.limit(stream, lambda: silent_since):
            yield

    async def failed(self, failure: Failure, *, patient: bool = False) -> None:
        """Pauses before the next attempt, or raises the call's error. A patient call outlasts the timeout."""
        self.in_doubt = self.in_doubt or (self._changes and failure.in_doubt)
        try:
            has_new_token = failure.reason == "UNAUTHENTICATED" and await self.current_secret() != self.secret
        except Failure as no_token:
            failure = no_token
            has_new_token = False
        if not failure.broken and not has_new_token:
            error = failure.to_error(self.what)
            raise (error if failure.reason in self._final else self.verdict(error)) from None
        if self._nodes.closed or self.abandoned:
            return  # open() raises, or is not called
        if self._connection:
            await self._nodes.leave(self._connection, unconnected=failure.unsent)
        cause = f"{self._connection.address}: {failure}" if self._connection else str(failure)
        now = time.monotonic()
        self.since = math.inf if patient else min(self.since, now)
        if failure.code != "DEADLINE_EXCEEDED" or not self.cause:  # the timeout must not hide what a node has said
            self.cause = cause
        left = self.since + self.timeout - now
        if left <= 0:
            raise self.verdict(UnavailableError(f"{self.what}: no node has served it for {self.timeout:g} s; {self.cause}")) from None
        self._report(cause, now)
        pause = max(self._pause * random.uniform(0.5, 1), failure.detail.retry_micros / 1e6)
        self._pause = min(2 * self._pause, _PAUSE_MAX)
        await self._nodes.closing.wait(min(pause, left))

    def _report(self, cause: str, now: float) -> None:
        level = logging.WARNING if now >= self._warn_at else logging.INFO
        if level == logging.WARNING:
            self._warn_at = now + _WARN_EVERY
        elif self._warn_at == math.inf:
            self._warn_at = now + _WARN_AFTER
        logger.log(level, "%s: trying again after a failure: %s", self.what, cause)

    def verdict(self, error: WpdError) -> WpdError:
        return unknown_outcome(error) if self.in_doubt else error

    async def repeat(self, attempt: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await attempt()
            except Failure as caught:
                failure = caught
            await self.failed(failure)

    async def unary(self, method: Method[Request, Response], request: Request) -> Response:
        return await self.repeat(lambda: self.call(method, request))

    async def call(self, method: Method[Request, Response], request: Request) -> Response:
        """Makes one attempt."""
        since = min(self.since, time.monotonic())
        try:
            with contextlib.closing(await self.open(method, request.SerializeToString(), since + self.timeout)) as stream:
                return await _only_response(stream)
        except Failure:
            self.since = since
            raise

    async def upload(self, method: Method[Request, Response], requests: AsyncIterator[Request]) -> Response:
        """Makes one attempt. It iterates in the caller's thread or task, and an error of the iterator cancels the call."""
        since = math.inf
        with contextlib.closing(await self.open(method, None)) as stream, self.limit(stream, lambda: since):
            async for request in requests:
                since = time.monotonic()
                if not await stream.send(request.SerializeToString()):
                    return await _only_response(stream)
                since = math.inf
            since = time.monotonic()
            await stream.send(None)
            return await _only_response(stream)


async def _only_response(stream: Stream[Response]) -> Response:
    response = await stream.receive()
    if response is None or await stream.receive() is not None:
        raise Failure("INTERNAL", "the node has not sent exactly one response")
    return response
