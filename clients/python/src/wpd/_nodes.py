"""The connections of a client, and the repetition of calls at the next node."""

import asyncio
import contextlib
import functools
import ipaddress
import logging
import random
import re
import time
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import TypeVar

import grpc

from . import _checks as check
from . import _process
from ._errors import DeletedError, Failure, NotFoundError, UnavailableError, WpdError, refusal, unknown_outcome
from ._generated import calls, pb
from ._method import Method, Request, Response
from ._runtime import Node, Runtime
from ._values import TLS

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
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.max_receive_message_length", 128 << 20),
    ("grpc.max_metadata_size", 64 << 10),
]
_ADDRESS = re.compile(r"(\[[^\s\]]+\]|[^\s:/,]+):(\d{1,5})")
_PAUSE_MIN = 0.02
_PAUSE_MAX = 1.0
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


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _credentials(tls: TLS) -> object:
    pems = {"ca": tls.ca, "key": tls.key, "cert": tls.cert}
    for name, pem in pems.items():
        if pem is not None and b"-----BEGIN " not in check.binary(f"TLS.{name}", pem):
            raise ValueError(f"TLS.{name} must be the content of a PEM file")
    if (tls.cert is None) != (tls.key is None):
        raise ValueError("TLS needs both cert and key, or neither")
    return grpc.ssl_channel_credentials(*pems.values())


class Nodes:
    """All calls go to one node, until one of them breaks there."""

    def __init__(self, runtime: Runtime, addresses: str | Iterable[str], token: str | None, tls: bool | TLS, timeout: float) -> None:
        _process.begin()
        self.runtime = runtime
        self.timeout = check.seconds("timeout", timeout)
        parsed = _parse_addresses(addresses)
        metadata: tuple[tuple[str, str], ...] = ()
        if token is not None:
            token = check.instance("token", token, str).strip()
            if not re.fullmatch(r"[!-~]+", token):
                raise ValueError("token must be one word of printable ASCII")
            remote = [address for address in parsed if not _is_loopback(address)]
            if remote and tls is False:
                raise ValueError(f"a token for {remote[0]} needs tls: without it, tokens are sent only to the loopback")
            metadata = (("authorization", f"Bearer {token}"),)
        if tls is False:
            dial = functools.partial(runtime.grpc.insecure_channel, options=_CHANNEL_OPTIONS)
        else:
            settings = TLS() if tls is True else check.instance("tls", tls, TLS)
            credentials = _credentials(settings)
            options: list[tuple[str, object]] = [*_CHANNEL_OPTIONS]
            if settings.server_name is not None:
                options.append(("grpc.ssl_target_name_override", check.text("TLS.server_name", settings.server_name, 255)))
            dial = functools.partial(runtime.grpc.secure_channel, credentials=credentials, options=options)
        self._all = [Node(address, dial, metadata) for address in parsed]
        self._current = 0
        self.closed = False
        self.closing = runtime.event()
        # With asyncio, the tasks in which readers find their start at the tail. Each has a test for the names of its logs.
        self.tail_starts: dict[asyncio.Task[WpdError | None], Callable[[str], bool]] = {}

    async def greet(self) -> None:
        """Waits for a node. All later calls are refused by any other cluster, where the ids of logs mean other logs."""
        retry = Retry(self, "connect")
        retry.timeout = min(self.timeout, _CONNECT_SECONDS + _CONNECT_SECONDS * len(self._all))
        hello = await retry.unary(calls.HELLO, pb.HelloRequest())
        for node in self._all:
            node.metadata += (("wpd-cluster", hello.cluster_id),)

    @property
    def current(self) -> Node:
        return self._all[self._current]

    def leave(self, node: Node) -> None:
        if node is self.current:
            self._current = (self._current + 1) % len(self._all)

    async def await_connection(self, timeout: float) -> None:
        """Waits until the current node answers. Older releases of gRPC get on with a reconnection only during a call."""
        with contextlib.suppress(Failure):  # the next call tells why
            await self.runtime.unary(self.current, calls.HELLO, pb.HelloRequest(), timeout, wait=True)

    async def await_tail_starts(self, *logs: str) -> None:
        """Precedes an append to these logs. Otherwise it could overtake an earlier read from the tail, which would miss it."""
        tasks = [task for task, reads in self.tail_starts.items() if any(map(reads, logs))]
        if tasks:
            await asyncio.wait(tasks)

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
        if _process.forked:
            return
        self.closing.set()
        for node in self._all:
            for connection in node.connections:
                await self.runtime.close(connection)


class Retry:
    """The attempts of one call. The client's timeout counts from the first failure after the last progress."""

    def __init__(self, nodes: Nodes, what: str, *, changes: bool = False, final: Collection[str] = ()) -> None:
        self._nodes = nodes
        self._what = what
        self._changes = changes
        self._final = final
        self._node = nodes.current
        self._deadline: float | None = None
        self._warn_at: float | None = None
        self._pause = _PAUSE_MIN
        self._cause = ""  # the last failure, with its node
        self.timeout = nodes.timeout
        self.in_doubt = False  # an attempt may have made the change

    def node(self) -> Node:
        """Returns the node for the next attempt."""
        if _process.forked:
            raise _process.fork_error()
        if self._nodes.closed:
            raise self._verdict(refusal("CLOSED", f"{self._what}: the client is closed"))
        self._node = self._nodes.current
        return self._node

    def progress(self) -> None:
        self._deadline = None
        self._warn_at = None
        self._pause = _PAUSE_MIN

    async def failed(self, failure: Failure, *, patient: bool = False) -> None:
        """Pauses before the next attempt, or raises the call's error. A patient call outlasts the timeout."""
        self.in_doubt = self.in_doubt or (self._changes and failure.in_doubt)
        if not failure.broken:
            error = failure.to_error(self._what)
            raise (error if failure.reason in self._final else self._verdict(error)) from None
        if self._nodes.closed:
            return  # node() raises
        self._nodes.leave(self._node)
        now = time.monotonic()
        if self._deadline is None:
            self._deadline = now + self.timeout
        if failure.code != "DEADLINE_EXCEEDED" or not self._cause:  # the timeout must not hide what a node has said
            self._cause = f"{self._node.address}: {failure}"
        if now >= self._deadline and not patient:
            message = f"{self._what}: no node has served it for {self.timeout:g} s; {self._cause}"
            raise self._verdict(UnavailableError(message)) from None
        self._report(failure, now)
        pause = max(self._pause * random.uniform(0.5, 1), failure.detail.retry_micros / 1e6)
        self._pause = min(2 * self._pause, _PAUSE_MAX)
        if patient:
            self._deadline = None
        else:
            pause = min(pause, self._deadline - now)
        await (self._nodes.await_connection(pause) if failure.unsent else self._nodes.closing.wait(pause))

    def _report(self, failure: Failure, now: float) -> None:
        if self._warn_at is None:
            self._warn_at = now + _WARN_AFTER
        level = logging.INFO
        if now >= self._warn_at:
            level = logging.WARNING
            self._warn_at = now + _WARN_EVERY
        logger.log(level, "%s: trying again after a failure at %s: %s", self._what, self._node.address, failure)

    def _verdict(self, error: WpdError) -> WpdError:
        return unknown_outcome(error) if self.in_doubt else error

    async def repeat(self, attempt: Callable[[Node], Awaitable[T]]) -> T:
        while True:
            try:
                return await attempt(self.node())
            except Failure as caught:
                failure = caught
            await self.failed(failure)

    async def unary(self, method: Method[Request, Response], request: Request) -> Response:
        deadline = time.monotonic() + self.timeout
        self._deadline = deadline
        # The last attempt gets time enough to fail for its own cause, which tells whether it was sent.
        return await self.repeat(lambda node: self._nodes.runtime.unary(node, method, request, max(deadline - time.monotonic(), 1)))
