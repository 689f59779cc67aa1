"""Sends a writer's queue over one stream after another. docs/use/grpc.md describes the protocol."""

import asyncio
import contextlib
import sys
import time
from collections.abc import AsyncIterator

from . import _process
from . import _producers as producers
from ._errors import DeletedError, Failure, WpdError, refusal
from ._generated import calls, pb
from ._nodes import Nodes, Retry, logger
from ._queue import Queue
from ._runtime import Blocking, Node, is_interrupt, run

_REFUSAL_REASONS = ("TAIL", "LIMIT", "INVALID")
_CLEANUP_SECONDS = 2


class _Link:
    """One call of AppendStream."""

    def __init__(self, nodes: Nodes, node: Node, log: str, queue: Queue, opening: pb.StreamOpen) -> None:
        self._nodes = nodes
        self._log = log
        self._queue = queue
        self._closed = False
        self.wake = nodes.runtime.event()
        first = pb.AppendStreamRequest(open=opening).SerializeToString()
        self.stream = nodes.runtime.duplex(node, calls.APPEND_STREAM, self._requests(first))

    async def _requests(self, first: bytes) -> AsyncIterator[bytes]:
        yield first
        while True:
            self.wake.clear()
            if self._closed:
                return
            request = self._queue.take(self.wake)
            if request is None:
                await self.wake.wait()
                continue
            if self._nodes.tail_starts:
                await self._nodes.await_tail_starts(self._log)
            yield request

    async def receive(self) -> pb.AppendStreamResponse:
        response = await self.stream.receive()
        if response is None:
            raise Failure("UNKNOWN", "the stream has ended before the writer closed it", {})
        return response

    def close(self) -> None:
        self.stream.close()
        self._closed = True
        self.wake.set()


class Session:
    """One opened producer. The first stream fences earlier writers, and all later ones resume it."""

    def __init__(self, nodes: Nodes, log: str, opening: pb.StreamOpen, queue: Queue, *, stop_on_error: bool) -> None:
        self._nodes = nodes
        self._log = log
        self._what = f"append to log {log!r}"
        self._open = opening
        self._queue = queue
        self._stop_on_error = stop_on_error
        self._temporary = not opening.producer
        if self._temporary:
            opening.producer = producers.temporary_name()
        self._link: _Link | None = None
        self._closing = False
        self._may_drain = isinstance(nodes.runtime, Blocking)  # at the exit, an event loop runs no more
        self.exclusive = opening.term > 0
        self.ended = nodes.runtime.event()
        self.error: WpdError | None = None  # what has ended it, unless close() has

    async def start(self) -> pb.StreamOpened:
        retry = Retry(self._nodes, self._what)
        link, opened = await retry.repeat(self._connect)
        self._task = self._nodes.runtime.spawn(self._run(link, retry))
        _process.watch(self)
        return opened

    async def _connect(self, node: Node) -> tuple[_Link, pb.StreamOpened]:
        try:
            return await self._open_stream(node)
        except Failure as failure:
            lacks_names = self._temporary and failure.reason == "LIMIT"
            if not lacks_names or not await producers.delete_idle(self._nodes, self._open.log_id):
                raise
        return await self._open_stream(node)

    async def _open_stream(self, node: Node) -> tuple[_Link, pb.StreamOpened]:
        link = _Link(self._nodes, node, self._log, self._queue, self._open)
        self._link = link
        try:
            if self._closing:  # close() may have missed this link
                raise Failure("CANCELLED", "the writer is closed", {})
            opened = (await link.receive()).opened
        except BaseException:
            link.close()
            raise
        self._queue.attach(link.wake, opened.last_sequence, resumed=bool(self._open.resume))
        self._open.resume = opened.resume
        return link, opened

    async def _run(self, link: _Link | None, retry: Retry) -> None:
        error: WpdError = refusal("CLOSED", f"{self._what}: the writer is closed")
        failure = None
        cancelled = False
        try:
            while not self._closing and not self._queue.stopped:
                failure = None
                failure = await self._serve(link, retry)
                link = None
                if failure and not self._closing and not self._queue.stopped:
                    await self._recover(failure, retry)
            self.error = self._queue.stopped
        except asyncio.CancelledError:  # the event loop ends
            cancelled = True
            error = refusal("CLOSED", f"{self._what}: the event loop has ended")
            raise
        except WpdError as caught:
            error = caught
            self.error = caught
        except Exception as caught:  # the appends must not wait for ever
            error = WpdError(f"{self._what}: {caught!r}")
            error.__cause__ = caught
            self.error = error
        finally:
            self._queue.end(error, failure)
            self.ended.set()
            if cancelled:
                self.report_unconfirmed()

    async def _serve(self, link: _Link | None, retry: Retry) -> Failure | None:
        """Passes a stream's answers to the queue, until the stream fails or the queue has stopped."""
        try:
            if link is None:
                link, _ = await self._connect(retry.node())
            with contextlib.closing(link):
                if self._queue.idle:
                    retry.progress()
                while not self._queue.stopped:
                    appended = (await link.receive()).appended
                    self._queue.answer(appended.sequence, appended.from_lsn)
                    retry.progress()
        except Failure as failure:
            return failure
        finally:
            self._queue.detach()
        return None

    async def _recover(self, failure: Failure, retry: Retry) -> None:
        """Prepares the next stream, or raises the error that ends the writer."""
        detail = failure.detail
        self._open.resume = detail.resume or self._open.resume
        if failure.reason in _REFUSAL_REASONS and detail.resume and detail.HasField("last_sequence"):
            self._queue.refuse(detail.last_sequence, failure.to_error(self._what), stop=self._stop_on_error)
            retry.progress()
        elif failure.reason == "UNKNOWN_PRODUCER" and self._temporary and self._open.resume and self._queue.restart(failure):
            self._open.producer = producers.temporary_name()  # another client took the old one for abandoned
            self._open.resume = ""
        else:
            await retry.failed(failure, patient=self._queue.idle)

    def not_taken(self, cause: BaseException) -> None:
        """Handles an entry that has failed before the queue took it."""
        if self._stop_on_error:
            self._queue.stop(cause)
            if self._queue.stopped and self._link:  # no answer will wake _serve
                self._link.close()

    def drain(self, exit_start: float) -> None:
        """Waits for the entries at the program's exit, unless Ctrl-C has caused that. After one timeout it waits no more."""
        if self._may_drain and not is_interrupt(getattr(sys, "last_value", None)):
            self._may_drain = False  # also after Ctrl-C during the wait
            self._may_drain = run(self._queue.drain(exit_start + self._nodes.timeout - time.monotonic()))

    def report_unconfirmed(self) -> None:
        """Tells of entries whose errors no call can raise any more. It bypasses logging, which may be silenced or shut down."""
        _process.sessions.discard(self)
        count, error = self._queue.unconfirmed()
        if count:
            _process.unconfirmed = True
            cause = error or f"{self._what}: the program has ended"
            print(f"wpd: a writer was not closed, and {count} of its entries were not confirmed: {cause}", file=sys.stderr, flush=True)

    def disown(self, error: WpdError) -> None:
        """Ends the copy of the session in a forked process, without a call."""
        self._closing = True
        self._link = None
        self._queue.disown(error)
        self.error = error
        self.ended.set()

    async def close(self) -> None:
        """Ends the stream at once. The batches that it has not answered are then unknown."""
        _process.sessions.discard(self)
        already_closing = self._closing
        self._closing = True
        if self._link:
            self._link.close()
        await self.ended.wait()
        if already_closing or not self._temporary:
            return
        try:
            await producers.delete(self._nodes, self._open.log_id, self._open.producer, _CLEANUP_SECONDS)
        except DeletedError:
            pass  # the producer is gone with its log
        except WpdError as error:
            logger.info("the writer's temporary name stays in the log until that needs the room: %s", error)
