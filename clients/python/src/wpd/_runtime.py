"""What differs between the two forms of the library: how to call gRPC, wait and run in the background.

All other code is written once, as coroutines. Those of Blocking block their thread and never suspend, so run() can
complete them without an event loop, in the caller's own thread.
"""

import asyncio
import contextlib
import math
import queue
import threading
import time
import weakref
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator, Iterator
from typing import Any, Generic, TypeVar

import grpc

from . import _process
from ._errors import Failure
from ._method import Method, Request, Response

_STATUS_SECONDS = 1
_CLOSE_SECONDS = 1
_WAKE_SECONDS = 0.25
_STREAMS_MAX = 128  # on one connection; a node allows 256 by default, and counts an ended one a little longer

T = TypeVar("T")
Closable = TypeVar("Closable", bound=contextlib.AbstractAsyncContextManager[Any])


class Connection:
    def __init__(self, channel: Any) -> None:
        self.channel = channel
        self.streams: weakref.WeakSet[Stream[Any]] = weakref.WeakSet()  # of readers and writers
        self.short_calls: weakref.WeakSet[Stream[Any]] = weakref.WeakSet()  # only with asyncio
        _process.connections.add(self)


class Node:
    def __init__(self, address: str, dial: Callable[[str], Any], metadata: tuple[tuple[str, str], ...]) -> None:
        self.address = address
        self.metadata = metadata
        self.connections: list[Connection] = []
        self._dial = dial

    def connection(self) -> Connection:
        """Returns a connection that has room for a further stream."""
        for connection in self.connections:
            if len(connection.streams) < _STREAMS_MAX:
                return connection
        connection = Connection(self._dial(f"dns:///{self.address}"))
        self.connections.append(connection)
        return connection


class Event(ABC):
    @abstractmethod
    def set(self) -> None: ...

    @abstractmethod
    def clear(self) -> None: ...

    @abstractmethod
    async def wait(self, timeout: float | None = None) -> bool:
        """Returns False if the timeout has passed first."""


class Stream(ABC, Generic[Response]):
    """The responses of a call. The caller must close it, which cancels the call."""

    def __init__(self, call: Any, calls: "weakref.WeakSet[Stream[Any]]") -> None:
        self._call = call
        self._calls = calls
        calls.add(self)

    @abstractmethod
    async def receive(self) -> Response | None:
        """Returns None once the call has ended with OK, and raises Failure after any other end."""

    def close(self) -> None:
        self._calls.discard(self)
        if not _process.forked:
            self._call.cancel()


class Runtime(ABC):
    """Each call raises Failure unless it ends with OK."""

    grpc: Any  # the module that makes channels
    event: Callable[[], Event]

    @abstractmethod
    async def unary(
        self, node: Node, method: Method[Request, Response], request: Request, timeout: float, *, wait: bool = False
    ) -> Response:
        """With wait, the call waits for a connection instead of failing without one."""

    @abstractmethod
    def download(self, node: Node, method: Method[Request, Response], request: Request) -> Stream[Response]: ...

    @abstractmethod
    async def upload(self, node: Node, method: Method[Request, Response], requests: AsyncIterator[Request]) -> Response:
        """Iterates in the caller's thread or task. An error of the iterator cancels the call."""

    @abstractmethod
    def duplex(self, node: Node, method: Method[Request, Response], requests: AsyncIterator[bytes]) -> Stream[Response]:
        """Iterates over the encoded requests in the background."""

    @abstractmethod
    def spawn(self, work: Coroutine[Any, Any, None]) -> object:
        """Runs work in the background. The caller must keep the result until the work has ended."""

    @abstractmethod
    async def close(self, connection: Connection) -> None: ...

    @abstractmethod
    async def let_others_run(self) -> None: ...


def _stub(kind: Any, method: Method[Request, Response]) -> Any:
    return kind(method.path, method.request.SerializeToString, method.response.FromString)


def _failure(error: Any) -> Failure:
    return Failure(error.code().name, error.details() or "", dict(tuple(error.trailing_metadata() or ())))


def _cancelled() -> Failure:
    return Failure("CANCELLED", "the call was cancelled", {})


def run(work: Coroutine[Any, Any, T]) -> T:
    """Completes a coroutine that waits only through Blocking."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    work.close()
    raise RuntimeError("the blocking client cannot await: use wpd.aio.connect")


def iterate(items: AsyncIterator[T]) -> Iterator[T]:
    """Iterates like run()."""

    async def step() -> T:
        return await anext(items)

    with contextlib.suppress(StopAsyncIteration):
        while True:
            yield run(step())


class Resumable(Generic[T]):
    """Iterates over one asynchronous generator after another. Each must go on where the last one was interrupted.

    A timeout ends a generator for good, and its next step would then pass for the end of the items.
    """

    __slots__ = ("_begin", "_loop")

    def __init__(self, begin: Callable[[], AsyncGenerator[T, None]]) -> None:
        self._begin = begin
        self._loop: Any = begin()

    def __aiter__(self) -> "Resumable[T]":
        return self

    def __anext__(self) -> Coroutine[Any, Any, T]:
        if self._loop.ag_frame is None:
            self._loop = self._begin()
        step: Coroutine[Any, Any, T] = self._loop.__anext__()
        return step

    async def aclose(self) -> None:
        await self._loop.aclose()


class Opening(Generic[Closable]):
    """The result of an asyncio call that opens something. Await it, or enter it with "async with"."""

    def __init__(self, opening: Coroutine[Any, Any, Closable]) -> None:
        self._opening = opening

    def __await__(self) -> Generator[Any, None, Closable]:
        return self._opening.__await__()

    async def __aenter__(self) -> Closable:
        self._opened = await self._opening
        return self._opened

    async def __aexit__(self, *exception: Any) -> None:
        await self._opened.__aexit__(*exception)


def is_interrupt(error: BaseException | None) -> bool:
    """Reports whether a block is left by Ctrl-C or a cancellation, so that its cleanup must not wait for a node."""
    return isinstance(error, KeyboardInterrupt | asyncio.CancelledError)


def _get(signals: queue.SimpleQueue[bool], timeout: float | None = None) -> bool:
    """Waits for a signal. It wakes now and then, because a Ctrl-C that has come just before a wait does not end that."""
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    while (left := deadline - time.monotonic()) > 0:
        try:
            return signals.get(timeout=min(left, _WAKE_SECONDS))
        except queue.Empty:
            continue
    return False


class _ThreadEvent(Event):
    """Cheaper than threading.Event, whose cost shows in the latency of a single append."""

    def __init__(self) -> None:
        self._is_set = False
        self._waiters: list[queue.SimpleQueue[bool]] = []

    def set(self) -> None:
        self._is_set = True
        for waiter in self._waiters.copy():
            waiter.put(True)

    def clear(self) -> None:
        self._is_set = False

    async def wait(self, timeout: float | None = None) -> bool:
        waiter: queue.SimpleQueue[bool] = queue.SimpleQueue()
        self._waiters.append(waiter)  # before the flag is read, so that no set() is missed
        try:
            return self._is_set or _get(waiter, timeout)
        finally:
            self._waiters.remove(waiter)


class _BlockingStream(Stream[Response]):
    async def receive(self) -> Response | None:
        try:
            return next(self._call, None)
        except grpc.RpcError as error:
            raise _failure(error) from None


class Blocking(Runtime):
    grpc = grpc
    event = _ThreadEvent

    async def unary(
        self, node: Node, method: Method[Request, Response], request: Request, timeout: float, *, wait: bool = False
    ) -> Response:
        try:
            response: Response = _stub(node.connection().channel.unary_unary, method)(
                request, timeout=timeout, metadata=node.metadata, wait_for_ready=wait
            )
        except grpc.RpcError as error:
            raise _failure(error) from None
        return response

    def download(self, node: Node, method: Method[Request, Response], request: Request) -> Stream[Response]:
        connection = node.connection()
        return _BlockingStream(_stub(connection.channel.unary_stream, method)(request, metadata=node.metadata), connection.streams)

    async def upload(self, node: Node, method: Method[Request, Response], requests: AsyncIterator[Request]) -> Response:
        outbox: queue.SimpleQueue[Request | None] = queue.SimpleQueue()
        wanted: queue.SimpleQueue[bool] = queue.SimpleQueue()

        def take() -> Request | None:
            wanted.put(True)
            return outbox.get()

        call = _stub(node.connection().channel.stream_unary, method).future(iter(take, None), metadata=node.metadata)
        call.add_done_callback(lambda _: wanted.put(True))
        try:
            async for request in requests:
                _get(wanted)
                if call.done():
                    break
                outbox.put(request)
            outbox.put(None)
            response: Response = call.result()
        except grpc.RpcError as error:
            raise _failure(error) from None
        finally:
            call.cancel()
            outbox.put(None)
        return response

    def duplex(self, node: Node, method: Method[Request, Response], requests: AsyncIterator[bytes]) -> Stream[Response]:
        connection = node.connection()
        stub = connection.channel.stream_stream(method.path, None, method.response.FromString)
        return _BlockingStream(stub(iterate(requests), metadata=node.metadata), connection.streams)

    def spawn(self, work: Coroutine[Any, Any, None]) -> object:
        thread = threading.Thread(target=run, args=[work], name="wpd", daemon=True)
        thread.start()
        return thread

    async def close(self, connection: Connection) -> None:
        # If Ctrl-C has interrupted the start of a call, gRPC waits for that call for ever.
        closer = threading.Thread(target=connection.channel.close, name="wpd", daemon=True)
        try:
            closer.start()
        except RuntimeError:  # Python starts no threads during its exit
            connection.channel.close()
        else:
            closer.join(_CLOSE_SECONDS)

    async def let_others_run(self) -> None:
        """Does nothing, because threads are preempted."""


class _AsyncEvent(Event):
    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        self._event.set()

    def clear(self) -> None:
        self._event.clear()

    async def wait(self, timeout: float | None = None) -> bool:
        if timeout is None:
            return await self._event.wait()
        # Before Python 3.12, asyncio.wait_for can swallow a cancellation.
        waiter = asyncio.ensure_future(self._event.wait())
        try:
            await asyncio.wait([waiter], timeout=timeout)
        finally:
            waiter.cancel()
        return self._event.is_set()


def _may_be_failed_write(failure: Failure) -> bool:
    return failure.code == "INTERNAL" and not failure.reason


class _AsyncStream(Stream[Response]):
    def __init__(self, call: Any, calls: "weakref.WeakSet[Stream[Any]]") -> None:
        super().__init__(call, calls)
        self._cancelled = False
        self._status: Failure | None = None
        self._status_seen: Event | None = None
        self.sender: asyncio.Task[None] | None = None

    async def outcome(self, operation: Any) -> Any:
        """Awaits an operation of the call."""
        try:
            return await operation
        except asyncio.CancelledError:
            # grpc.aio raises it for a cancelled call too, although the task goes on. Python 3.10 cannot tell the two apart.
            task_cancelled = getattr(asyncio.current_task(), "cancelling", int)()
            if self._cancelled and not task_cancelled:
                raise _cancelled() from None
            raise
        except grpc.RpcError as error:
            failure = _failure(error)
        if self._status_seen and _may_be_failed_write(failure):
            await self._status_seen.wait(_STATUS_SECONDS)
        raise self._status or failure

    def watch_status(self) -> None:
        """If a write meets the end of the call, grpc.aio sets the status INTERNAL, before or after the node's own.

        Only a callback sees both. Without the node's, a writer would take a refusal or a fence for a broken stream.
        """
        seen = _AsyncEvent()

        def record(call: Any) -> None:
            # These do not suspend, because the call is done.
            status = Failure(run(call.code()).name, run(call.details()) or "", dict(tuple(run(call.trailing_metadata()))))
            if self._status is None and not _may_be_failed_write(status):
                self._status = status
                seen.set()

        self._status_seen = seen
        self._call.add_done_callback(record)

    async def send_all(self, requests: AsyncIterator[Any]) -> None:
        async for request in requests:
            try:
                await self._call.write(request)
            except (grpc.RpcError, asyncio.InvalidStateError):
                return  # The call has ended, and its status says why.
        with contextlib.suppress(grpc.aio.InternalError):  # the same
            await self._call.done_writing()

    async def receive(self) -> Response | None:
        # After a failed write, read() would leave responses unread, and the node's status comes only after those.
        try:
            response: Response = await self.outcome(anext(aiter(self._call)))
        except StopAsyncIteration:
            return None
        return response

    def close(self) -> None:
        self._cancelled = True
        super().close()
        if self.sender:
            self.sender.cancel()


class Asyncio(Runtime):
    grpc = grpc.aio
    event = _AsyncEvent

    async def unary(
        self, node: Node, method: Method[Request, Response], request: Request, timeout: float, *, wait: bool = False
    ) -> Response:
        connection = node.connection()
        call = _stub(connection.channel.unary_unary, method)(request, timeout=timeout, metadata=node.metadata, wait_for_ready=wait)
        with contextlib.closing(_AsyncStream[Response](call, connection.short_calls)) as stream:
            response: Response = await stream.outcome(call)
        return response

    def download(self, node: Node, method: Method[Request, Response], request: Request) -> Stream[Response]:
        connection = node.connection()
        return _AsyncStream(_stub(connection.channel.unary_stream, method)(request, metadata=node.metadata), connection.streams)

    async def upload(self, node: Node, method: Method[Request, Response], requests: AsyncIterator[Request]) -> Response:
        connection = node.connection()
        call = _stub(connection.channel.stream_unary, method)(metadata=node.metadata)
        with contextlib.closing(_AsyncStream[Response](call, connection.short_calls)) as stream:
            stream.watch_status()
            await stream.outcome(stream.send_all(requests))
            response: Response = await stream.outcome(call)
        return response

    def duplex(self, node: Node, method: Method[Request, Response], requests: AsyncIterator[bytes]) -> Stream[Response]:
        connection = node.connection()
        call = connection.channel.stream_stream(method.path, None, method.response.FromString)(metadata=node.metadata)
        stream: _AsyncStream[Response] = _AsyncStream(call, connection.streams)
        stream.watch_status()
        stream.sender = asyncio.create_task(stream.send_all(requests))
        return stream

    def spawn(self, work: Coroutine[Any, Any, None]) -> object:
        return asyncio.create_task(work)

    async def close(self, connection: Connection) -> None:
        for call in [*connection.streams, *connection.short_calls]:
            call.close()
        await connection.channel.close()

    async def let_others_run(self) -> None:
        await asyncio.sleep(0)
