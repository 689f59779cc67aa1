"""What differs between the two forms of the library: how to call gRPC, wait and run in the background.

All other code is written once, as coroutines. Those of Blocking block their thread and never suspend, so run() can
complete them without an event loop, in the caller's own thread.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import math
import queue
import sys
import threading
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterator
from typing import Any, Generic, TypeVar

import grpc
import grpc.experimental.gevent

from . import _process
from ._errors import Failure
from ._generated import pb
from ._method import Method, Response

_STATUS_SECONDS = 1
_CLOSE_SECONDS = 1
_WAKE_SECONDS = 0.25
_GEVENT_THREADS = 1000  # gRPC keeps one waiting for each connection in use, and gevent allows only ten by default

T = TypeVar("T")
Self = TypeVar("Self", bound="Closable")


class Closable:
    async def close(self) -> None:
        """Does the same as the end of a "with" block."""
        await self.__aexit__(None, None, None)

    async def __aenter__(self: Self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        raise NotImplementedError


class Opening(Generic[Self]):
    """The result of an asyncio call that opens something. Await it, or enter it with "async with"."""

    def __init__(self, opening: Awaitable[Self]) -> None:
        self._opening = opening

    def __await__(self) -> Generator[Any, None, Self]:
        return self._opening.__await__()

    async def __aenter__(self) -> Self:
        self._opened = await self._opening
        return self._opened

    async def __aexit__(self, *exception: Any) -> None:
        await self._opened.__aexit__(*exception)


class Loop(AsyncIterator[T]):
    """An iterator that outlasts a timeout. That would end a generator, whose next step would then pass for the end of the items."""

    def __init__(self, take: Callable[[], Coroutine[Any, Any, T]], leave: Callable[[], None] = lambda: None) -> None:
        self._take = take
        self._leave = leave

    def __anext__(self) -> Coroutine[Any, Any, T]:
        return self._take()

    def __del__(self) -> None:
        self._leave()


def run(work: Awaitable[T]) -> T:
    """Completes a coroutine that waits only through Blocking."""
    steps = work.__await__()
    try:
        next(steps)
    except StopIteration as end:
        result: T = end.value
        return result
    steps.close()
    raise RuntimeError("the blocking client cannot await: use wpd.aio.connect")


def iterate(items: AsyncIterator[T]) -> Iterator[T]:
    """Iterates like run()."""
    with contextlib.suppress(StopAsyncIteration):
        while True:
            yield run(anext(items))


def refuse_async(name: str, value: object) -> None:
    """Checks a function that the program gives to the blocking client, or its result."""
    if inspect.iscoroutine(value):
        value.close()  # or Python would also warn that it was never awaited
    if inspect.iscoroutine(value) or inspect.iscoroutinefunction(value):
        raise TypeError(f"{name} is async, which needs a client from wpd.aio.connect")


def is_interrupt(error: BaseException | None) -> bool:
    """Reports whether a block is left by Ctrl-C or a cancellation, so that its cleanup must not wait for a node."""
    return isinstance(error, KeyboardInterrupt | asyncio.CancelledError)


def _failure(code: Any, message: str | None, metadata: Any) -> Failure:
    trailers = dict(tuple(metadata or ()))
    return Failure(code.name, message or "", trailers.get("wpd-reason", ""), pb.Error.FromString(trailers.get("wpd-error-bin", b"")))


def _may_be_failed_write(failure: Failure) -> bool:
    return failure.code == "INTERNAL" and not failure.reason


def _get(items: queue.SimpleQueue[T], timeout: float | None = None) -> T | None:
    """Waits for an item. It wakes now and then, because a Ctrl-C that has come just before a wait does not end that."""
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    while (left := deadline - time.monotonic()) > 0:
        with contextlib.suppress(queue.Empty):
            return items.get(timeout=min(left, _WAKE_SECONDS))
    return None


class _ThreadEvent:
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
        """Returns False if the timeout has passed first."""
        waiter: queue.SimpleQueue[bool] = queue.SimpleQueue()
        self._waiters.append(waiter)  # before the flag is read, so that no set() is missed
        try:
            return self._is_set or _get(waiter, timeout) is not None
        finally:
            self._waiters.remove(waiter)


class _AsyncEvent(asyncio.Event):
    async def wait(self, timeout: float | None = None) -> bool:  # type: ignore[override]
        if timeout is None:
            return await super().wait()
        # Before Python 3.12, asyncio.wait_for can swallow a cancellation.
        waiter = asyncio.ensure_future(super().wait())
        try:
            await asyncio.wait([waiter], timeout=timeout)
        finally:
            waiter.cancel()
        return self.is_set()


Event = _ThreadEvent | _AsyncEvent
Outcome = concurrent.futures.Future[object] | asyncio.Future[object]
Requests = bytes | AsyncIterator[bytes] | None
"""The only request of a call, all of them for iteration in the background, or None if the caller sends them."""


def _stub(channel: Any, method: Method[Any, Any], requests: Requests) -> Any:
    kind = channel.unary_stream if isinstance(requests, bytes) else channel.stream_stream
    return kind(method.path, None, method.response.FromString)


def _start(function: Callable[[], T]) -> concurrent.futures.Future[T]:
    """Calls a function in a thread. Unlike that of an executor, it does not keep the program running if the function hangs."""
    future: concurrent.futures.Future[T] = concurrent.futures.Future()
    future.set_running_or_notify_cancel()

    def call() -> None:
        try:
            future.set_result(function())
        except Exception as error:
            future.set_exception(error)

    try:
        threading.Thread(target=contextvars.copy_context().run, args=[call], name="wpd", daemon=True).start()
    except RuntimeError:  # Python 3.12 starts no threads during its exit
        call()
    return future


def _in_thread(function: Callable[[], T], gives_up: Callable[[], bool] = lambda: False) -> concurrent.futures.Future[T] | None:
    """Calls a function where no signal handler can interrupt it, and waits for its end. It returns None if it gives up first."""
    ended: queue.SimpleQueue[concurrent.futures.Future[T]] = queue.SimpleQueue()
    _start(function).add_done_callback(ended.put)
    while True:
        future = _get(ended, _WAKE_SECONDS)
        if future or gives_up():
            return future


@contextlib.contextmanager
def _blocking_grpc() -> Iterator[None]:
    """Translates gRPC's errors. It also frees a lock of gRPC that Ctrl-C has left locked, which would stop all calls of the channel."""
    try:
        yield
    except grpc.RpcError as error:
        raise _failure(error.code(), error.details(), error.trailing_metadata()) from None
    except BaseException as error:
        if isinstance(error, ValueError) and "Cannot invoke RPC" in str(error):  # another thread has just closed the channel
            raise Failure("UNAVAILABLE", str(error), "UNAVAILABLE") from None
        for frame, _ in traceback.walk_tb(error.__traceback__):
            owner: Any = frame.f_locals.get("self")
            if isinstance(owner, threading.Condition) and owner._is_owned():  # type: ignore[attr-defined]
                owner.release()
        raise


class _BlockingStream(Generic[Response]):
    """A call, which the caller must close. Only a unary call has a timeout."""

    def __init__(self, connection: Any, method: Method[Any, Response], requests: Requests, **options: Any) -> None:
        self._streams = connection.streams
        self._outbox: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._wanted: queue.SimpleQueue[bool] = queue.SimpleQueue()
        argument = iter(self._take, None) if requests is None else requests if isinstance(requests, bytes) else iterate(requests)
        with _blocking_grpc():
            if options["timeout"]:  # the first receive() makes the call, and needs no thread for it
                stub = connection.channel.unary_unary(method.path, None, method.response.FromString)
                self._call: Any = map(functools.partial(stub, **options), [requests])
            else:  # Ctrl-C during the start would make gRPC miscount its calls, and stop serving the others
                started = _in_thread(lambda: _stub(connection.channel, method, requests)(argument, **options))
                self._call = started and started.result()
            if requests is None:
                self._call.add_done_callback(lambda _: self._wanted.put(True))
        self._streams.add(self)

    def _take(self) -> bytes | None:
        self._wanted.put(True)
        return self._outbox.get()

    async def send(self, request: bytes | None) -> bool:
        """Sends a request, or with None the end of them. It returns False if the call has ended, and receive() then says why."""
        if request is not None:
            _get(self._wanted)
        self._outbox.put(request)
        with _blocking_grpc():
            return not self._call.done()

    async def receive(self) -> Response | None:
        """Returns None once the call has ended with OK, and raises Failure after any other end."""
        with _blocking_grpc():
            return next(self._call, None)

    def close(self) -> None:
        """Cancels the call."""
        self._streams.discard(self)
        if not _process.forked and not isinstance(self._call, map):
            with _blocking_grpc():
                self._call.cancel()
            self._outbox.put(None)


class _AsyncStream(Generic[Response]):
    def __init__(self, connection: Any, method: Method[Any, Response], requests: Requests, **options: Any) -> None:
        self._streams = connection.streams
        self._closed = False
        self._status: Failure | None = None
        self._status_seen: Event | None = None
        self._sender: asyncio.Task[None] | None = None
        self._sending = asyncio.Lock()
        if isinstance(requests, bytes):
            self._call = _stub(connection.channel, method, requests)(requests, **options)
        else:
            self._call = _stub(connection.channel, method, requests)(**options)
            self._status_seen = _AsyncEvent()
            self._call.add_done_callback(self._record_status)
        if isinstance(requests, AsyncIterator):
            self._sender = asyncio.create_task(self._send_all(requests))
        self._streams.add(self)

    def _record_status(self, call: Any) -> None:
        """If a write meets the end of the call, grpc.aio sets the status INTERNAL, before or after the node's own.

        Only a callback sees both. Without the node's, a writer would take a refusal or a fence for a broken stream.
        """
        # These do not suspend, because the call is done.
        status = _failure(run(call.code()), run(call.details()), run(call.trailing_metadata()))
        if self._status_seen and self._status is None and not _may_be_failed_write(status):
            self._status = status
            self._status_seen.set()

    def _raise_if_task_cancelled(self, cancellation: asyncio.CancelledError) -> None:
        """grpc.aio raises CancelledError for a cancelled call too, although the task goes on. Python 3.10 cannot tell the two apart."""
        if not self._closed or getattr(asyncio.current_task(), "cancelling", int)():
            raise cancellation

    async def _send_all(self, requests: AsyncIterator[bytes]) -> None:
        async for request in requests:
            if not await self.send(request):
                return
        await self.send(None)

    async def send(self, request: bytes | None) -> bool:
        try:
            async with self._sending:
                await (self._call.done_writing() if request is None else self._call.write(request))
        except asyncio.CancelledError as cancellation:
            self._raise_if_task_cancelled(cancellation)
        except (grpc.RpcError, grpc.aio.InternalError, asyncio.InvalidStateError):
            return False
        return not self._closed

    async def receive(self) -> Response | None:
        try:
            # After a failed write, read() would leave responses unread, and the node's status comes only after those.
            response: Response | None = await anext(aiter(self._call), None)
            if response is None:
                async with self._sending:  # gRPC prints a traceback if the last write completes after its event loop has ended
                    pass
            return response
        except asyncio.CancelledError as cancellation:
            self._raise_if_task_cancelled(cancellation)
            raise Failure("CANCELLED", "the call was cancelled") from None
        except grpc.RpcError as error:
            failure = _failure(error.code(), error.details(), error.trailing_metadata())
        if self._status_seen and _may_be_failed_write(failure):
            await self._status_seen.wait(_STATUS_SECONDS)
        raise self._status or failure

    def close(self) -> None:
        self._closed = True
        self._streams.discard(self)
        if not _process.forked:
            self._call.cancel()
        if self._sender:
            self._sender.cancel()


Stream = _BlockingStream[Response] | _AsyncStream[Response]


class Blocking:
    grpc: Any = grpc  # the module that makes channels
    stream = _BlockingStream
    event = _ThreadEvent

    def __init__(self) -> None:
        # Otherwise gRPC waits where gevent cannot switch, and so stops all greenlets.
        if "gevent.monkey" in sys.modules and sys.modules["gevent.monkey"].is_module_patched("threading"):
            grpc.experimental.gevent.init_gevent()
            pool = sys.modules["gevent"].get_hub().threadpool
            pool.maxsize = max(pool.maxsize, _GEVENT_THREADS)

    def caller(self) -> object:
        """Identifies the thread or task. It raises if that must not use the client."""
        return threading.get_ident()

    def spawn(self, work: Coroutine[Any, Any, None]) -> object:
        """Runs work in the background. The caller must keep the result until the work has ended."""
        thread = threading.Thread(target=run, args=[work], name="wpd", daemon=True)
        thread.start()
        return thread

    def call_later(self, seconds: float, function: Callable[[], None]) -> object:
        timer = threading.Timer(seconds, function)
        timer.daemon = True
        with contextlib.suppress(RuntimeError):  # Python starts no threads during its exit
            timer.start()
        return timer

    async def close(self, connection: Any) -> None:
        # If Ctrl-C has interrupted the start of a call, gRPC waits for that call for ever.
        deadline = time.monotonic() + _CLOSE_SECONDS
        if closed := _in_thread(connection.channel.close, lambda: time.monotonic() > deadline):
            closed.result()

    async def ask(self, function: Callable[[], object], gives_up: Callable[[], bool]) -> Outcome | None:
        """Calls a function of the program, which may hang. It returns None if it gives up first."""
        return _in_thread(function, gives_up)

    async def let_others_run(self) -> None:
        """Does nothing, because threads are preempted."""


class Asyncio:
    grpc: Any = grpc.aio
    stream = _AsyncStream
    event = _AsyncEvent
    _loop: asyncio.AbstractEventLoop | None = None

    def caller(self) -> object:
        self._loop = self._loop or asyncio.get_running_loop()
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError("a client of wpd.aio works only in the event loop that has connected it: connect again in this one")
        return asyncio.current_task()

    def spawn(self, work: Coroutine[Any, Any, None]) -> object:
        return asyncio.create_task(work)

    def call_later(self, seconds: float, function: Callable[[], None]) -> object:
        return asyncio.get_running_loop().call_later(seconds, function)

    async def close(self, connection: Any) -> None:
        for stream in list(connection.streams):
            stream.close()
        await connection.channel.close()

    async def ask(self, function: Callable[[], object], gives_up: Callable[[], bool]) -> Outcome | None:
        async def call() -> object:
            result = function() if inspect.iscoroutinefunction(function) else await asyncio.wrap_future(_start(function))
            return await result if inspect.isawaitable(result) else result

        task = asyncio.create_task(call())
        try:
            while True:
                await asyncio.wait([task], timeout=_WAKE_SECONDS)
                if task.done() or gives_up():
                    return task if task.done() and not task.cancelled() else None
        finally:
            task.cancel()

    async def let_others_run(self) -> None:
        await asyncio.sleep(0)


Runtime = Blocking | Asyncio
