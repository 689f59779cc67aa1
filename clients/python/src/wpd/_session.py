"""Sends a writer's queue over one stream after another. docs/use/grpc.md describes the protocol."""

import asyncio
import contextlib
import sys
import time
from collections.abc import AsyncIterator, Callable

from . import _process
from ._errors import Failure, WpdError, refusal
from ._generated import calls, pb
from ._nodes import Nodes, Retry
from ._queue import Queue
from ._runtime import Blocking, Closable, Event, Stream, is_interrupt, run

_REFUSAL_REASONS = ("TAIL", "LIMIT", "INVALID")
_GOODBYE_SECONDS = 2
_IDLE_SECONDS = 1  # an idle stream takes one of the calls that a node allows

OnEnd = Callable[["Session"], None] | None


class Session(Closable):
    """One producer, which it opens in the background. The first stream fences earlier writers, and all later ones resume it."""

    def __init__(self, nodes: Nodes, log: str, opening: pb.StreamOpen, buffer_bytes: int, stop_on_error: bool, on_end: OnEnd) -> None:
        """A session with on_end also ends when it is idle. Its queue then refuses entries with the reason IDLE."""
        self._nodes = nodes
        self._on_end = on_end
        self._log = log
        self._what = f"append to log {log!r}"
        self._retry = Retry(nodes, self._what)
        self._stop_on_error = stop_on_error
        self._stream: Stream[pb.AppendStreamResponse] | None = None
        self._wake = nodes.runtime.event()  # for the sender of that stream
        self._may_drain = isinstance(nodes.runtime, Blocking)  # at the exit, an event loop runs no more
        self.opening = opening
        self.queue = Queue(nodes.runtime, buffer_bytes)
        self._closing = False
        self.opened = pb.StreamOpened()  # of the newest stream
        self.stored_at_open = 0
        self.started = nodes.runtime.event()  # it has opened, or ended
        self.ended = nodes.runtime.event()
        self.error: WpdError | None = None  # what has ended it, unless it was closed
        self._retry.check_usable()
        _process.watch(self)
        self._task = nodes.runtime.spawn(self._run())

    def _is_unused(self) -> bool:
        return self._on_end is not None and time.monotonic() > self.queue.changed + _IDLE_SECONDS

    def retire(self) -> None:
        self.queue.refuse_new(refusal("IDLE", "the writer was idle"), if_idle=True)
        if self.queue.refusal and self.queue.idle:
            self._finish(gracefully=not self._closing)  # the watchdog calls again if the node does not end the stream

    async def _run(self) -> None:
        error: WpdError = refusal("CLOSED", f"{self._what}: the writer is closed")
        failure = None
        try:
            with self._nodes.watchdog.watch(self._is_unused, self.retire):
                while not self._closing and not self.queue.stopped:
                    failure = None
                    failure = await self._serve()
                    if failure and not self._closing and not self.queue.stopped:
                        await self._recover(failure)
            self.error = self.queue.stopped
        except asyncio.CancelledError:
            self.queue.end(refusal("CLOSED", f"{self._what}: the event loop has ended"), failure)
            self.report_unconfirmed()
            raise
        except WpdError as caught:
            error = caught
            self.error = caught
        except Exception as caught:  # the appends must not wait for ever
            error = WpdError(f"{self._what}: {caught!r}")
            error.__cause__ = caught
            self.error = error
        finally:
            self.queue.end(error, failure)
            self.ended.set()
            self.started.set()
            if self._on_end:
                self._on_end(self)

    async def _requests(self, first: bytes, wake: Event) -> AsyncIterator[bytes]:
        yield first
        while True:
            wake.clear()
            if self._closing or wake is not self._wake:
                break
            request = self.queue.take(wake)
            if request is None:
                await wake.wait()
                continue
            await self._nodes.await_tail_starts(self._log, patient=True)  # the stream has a limit
            yield request
        if self._closing and self.queue.idle and not self.opening.producer:  # gives the anonymous producer back to the log
            yield pb.AppendStreamRequest(finish=pb.StreamFinish()).SerializeToString()

    async def _serve(self) -> Failure | None:
        """Opens a stream, and passes its answers to the queue until it ends or the queue has stopped."""
        queue = self.queue
        wake = self._wake
        queue.detach()
        try:
            first = pb.AppendStreamRequest(open=self.opening).SerializeToString()
            stream = await self._retry.open(calls.APPEND_STREAM, self._requests(first, wake))
            self._stream = stream
            with contextlib.closing(stream), self._retry.limit(stream, queue.waiting_since):
                if self._closing:  # close() may have missed this stream
                    return None
                while not queue.stopped:
                    response = await stream.receive()
                    if response is None:
                        raise Failure("UNKNOWN", "the stream has ended before the writer closed it")
                    if response.HasField("opened"):
                        self._attach(response.opened, wake)
                    else:
                        queue.answer(response.appended.sequence, response.appended.from_lsn)
                        self._retry.progress()
        except Failure as failure:
            return failure
        finally:
            self._wake = self._nodes.runtime.event()
            wake.set()
        return None

    def _attach(self, opened: pb.StreamOpened, wake: Event) -> None:
        if not self.opening.resume:
            self.stored_at_open = opened.last_sequence
        if self.queue.idle:
            self._retry.progress()
        self.queue.attach(wake, opened.last_sequence, resumed=bool(self.opening.resume))
        self.opening.resume = opened.resume
        self.opened = opened
        self.started.set()

    async def _recover(self, failure: Failure) -> None:
        """Prepares the next stream, or raises the error that ends the writer."""
        detail = failure.detail
        self.opening.resume = detail.resume or self.opening.resume
        if failure.reason in _REFUSAL_REASONS and detail.resume and detail.HasField("last_sequence"):
            self.queue.refuse(detail.last_sequence, failure.to_error(self._what), stop=self._stop_on_error)
            self._retry.progress()
        elif failure.reason == "UNKNOWN_PRODUCER" and detail.resume:
            self.queue.renumber(detail.last_sequence, failure.to_error(self._what), stop=self._stop_on_error)
        else:
            self._retry.since = max(self._retry.since, self.queue.changed)  # the wait for a token may have begun before the append
            await self._retry.failed(failure, patient=self.queue.idle and bool(self.opening.resume))

    def not_taken(self, cause: BaseException) -> None:
        """Handles an entry that has failed before the queue took it."""
        if self._stop_on_error:
            self.queue.stop(cause)
            if self.queue.stopped:  # no answer will wake _serve
                self._finish(gracefully=False)

    def drain(self, exit_start: float) -> None:
        """Waits for the entries at the program's exit, unless Ctrl-C has caused that. After one timeout it waits no more."""
        if self._may_drain and not is_interrupt(getattr(sys, "last_value", None)):
            self._may_drain = False  # also after Ctrl-C during the wait
            self._may_drain = run(self.queue.drain(exit_start + self._nodes.timeout - time.monotonic()))

    def report_unconfirmed(self) -> None:
        """Tells of entries whose errors no call can raise any more. It bypasses logging, which may be silenced or shut down."""
        _process.sessions.discard(self)
        count, error = self.queue.unconfirmed()
        if count:
            _process.unconfirmed = True
            cause = error or f"{self._what}: the program has ended"
            print(f"wpd: a writer was not closed, and {count} of its entries were not confirmed: {cause}", file=sys.stderr, flush=True)

    def disown(self, error: WpdError) -> None:
        """Ends the copy of the session in a forked process, without a call."""
        self._stream = None
        self.queue.disown(error)
        self.error = error
        self.ended.set()

    def _finish(self, *, gracefully: bool) -> None:
        """Ends the stream, either by closing the client's side or at once. The batches that it has not answered are then unknown."""
        self._closing = True
        self._retry.abandoned = True
        if self._stream and not gracefully:
            self._stream.close()
        self._wake.set()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        """Waits for all answers first, except after an interrupt."""
        self.queue.refuse_new(refusal("CLOSED", "the writer is closed"))
        try:
            if not is_interrupt(error):
                await self.queue.drain()
                self._finish(gracefully=True)
                await self.ended.wait(_GOODBYE_SECONDS)
        finally:
            _process.sessions.discard(self)
            self._finish(gracefully=False)
        await self.ended.wait()
