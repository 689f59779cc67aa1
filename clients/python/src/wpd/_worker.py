"""The worker of a subscription."""

import asyncio
import inspect
import math
import time
from collections.abc import Callable, Coroutine
from datetime import timedelta
from typing import Any, Protocol

from . import _checks as check
from ._errors import RetryAfter, UnknownOutcomeError
from ._generated import pb
from ._leases import PULL_ENTRIES_MAX, STALE_SECONDS, Lease, Leases
from ._nodes import Nodes, logger
from ._reader import read_value
from ._runtime import Blocking, refuse_async
from ._subscription import Answers, Pulls
from ._values import Job

Handler = Callable[[Job], object]

_ANSWER_CALLS = 4  # a call returns only when its answers are durable, so a few must overlap
_TICK_SECONDS = 0.1
# At a shutdown, a response may be on its way. If it were dropped, its entries would wait for their leases to end.
_LAST_PULL_SECONDS = 0.25
_LAST_ANSWERS_SECONDS = 10
_ERROR_BYTES_MAX = 256


class Flag(Protocol):
    """A threading.Event or an asyncio.Event."""

    def is_set(self) -> bool: ...


class Worker:
    """Pulls deliveries. Each of its slots handles one at a time, entry by entry.

    All of that runs in tasks or threads of its own. The caller only waits, so an interrupt cannot leave a step half done.
    """

    def __init__(
        self, nodes: Nodes, first: pb.PullRequest, handler: Handler, concurrency: int, max_value_bytes: int, stop: Flag | None
    ) -> None:
        self._blocks = isinstance(nodes.runtime, Blocking)
        if not callable(handler):
            raise TypeError(f"handler must be a function, not {type(handler).__name__}")
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("handler has a yield, so calling it would not run it")
        if self._blocks:
            refuse_async("handler", handler)
        if stop is not None and not hasattr(stop, "is_set"):
            raise TypeError(f"stop must be a threading.Event or an asyncio.Event, not {type(stop).__name__}")
        self._nodes = nodes
        self._handler = handler
        self._concurrency = check.integer("concurrency", concurrency, high=PULL_ENTRIES_MAX)
        self._max_value_bytes = check.integer("max_value_bytes", max_value_bytes, low=0)
        self._flag = stop
        self._pulls = Pulls(nodes, first)
        self._what = self._pulls.what
        self._may_have_room = nodes.runtime.event()
        self._answers = Answers(nodes, self._pulls, self._may_have_room.set, self._fail)
        self._leases = Leases(nodes.runtime, self._answers, concurrency, first.lease_micros / 1e6, self._pull_is_ending)
        self._notice = ""  # why the subscription waits
        self._stopped_at = math.inf
        self._pulling = True
        self._abandoned = False  # the shutdown waits for nothing more
        self._error: BaseException | None = None
        self._changed = nodes.runtime.event()  # ends the supervisor's pause
        self._background: list[object] = []
        self.slots: set[object] = set()  # as runtime.caller() names them
        self.ended = nodes.runtime.event()

    async def run(self) -> None:
        """After an interrupt, it waits for the shutdown. A second one abandons the handlers."""
        supervisor = self._nodes.runtime.spawn(self._supervise())
        if isinstance(supervisor, asyncio.Task):  # the end of the event loop may cancel it before its first step
            supervisor.add_done_callback(lambda _: self.ended.set())
        try:
            await self.ended.wait()
        except BaseException:
            try:
                self.stop()
                await self.ended.wait()
            finally:
                self._abandoned = True
                _cancel(supervisor)
            if self._error:
                logger.warning("%s", self._error)
            raise
        if self._error:
            raise self._error

    def stop(self) -> None:
        """Begins the shutdown. It takes no lock, so a signal handler may cause it."""
        self._stopped_at = min(self._stopped_at, time.monotonic())
        self._changed.set()
        self._may_have_room.set()

    def _is_stopping(self) -> bool:
        if self._flag and self._flag.is_set() and self._stopped_at == math.inf:
            self.stop()
        return self._stopped_at < math.inf

    def _pull_is_ending(self) -> bool:
        return self._pulling and self._is_stopping()

    def _fail(self, error: BaseException) -> None:
        self._error = self._error or error
        self.stop()

    def _spawn(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def guarded() -> None:
            try:
                await work()
            except Exception as error:
                self._fail(error)

        self._background.append(self._nodes.runtime.spawn(guarded()))

    async def _supervise(self) -> None:
        try:
            for work in [self._answers.send_all] * _ANSWER_CALLS + [self._run_slot] * self._concurrency + [self._pull_until_stopped]:
                self._spawn(work)
            await self._tick_until_idle()
            timeout = min(_LAST_ANSWERS_SECONDS, self._nodes.timeout)
            if not self._abandoned and not await self._answers.drain(timeout):
                problem = f"no node has confirmed the last answers within {timeout:g} s, so their entries may come again"
                raise UnknownOutcomeError(f"{self._what}: {problem}")
        except Exception as error:
            self._fail(error)
        finally:
            self.stop()
            self._pulls.close()
            self._leases.close()
            self._answers.close()
            for task in self._background:
                _cancel(task)
            self.ended.set()

    async def _tick_until_idle(self) -> None:
        while not self._abandoned:
            self._changed.clear()
            if self._is_stopping():
                self._leases.close()
                if not self._pulling and self._leases.is_empty():
                    return
            if time.monotonic() > self._stopped_at + _LAST_PULL_SECONDS:
                self._pulls.close()
            self._leases.tick()
            await self._changed.wait(_TICK_SECONDS)

    async def _pull_until_stopped(self) -> None:
        try:
            while True:
                self._may_have_room.clear()
                if self._is_stopping():
                    return
                entries, run = self._leases.wanted()
                if entries > 0:
                    await self._pulls.pull(entries, run, self._accept)
                else:
                    await self._may_have_room.wait()
        finally:
            self._pulling = False
            self._leases.send_withheld()
            self._changed.set()

    def _accept(self, response: pb.PullResponse) -> None:
        if response.waiting and response.waiting != self._notice:
            logger.warning("%s: %s", self._what, response.waiting)
        self._notice = response.waiting
        self._leases.add(response)
        if response.finished:
            self.stop()

    async def _run_slot(self) -> None:
        self.slots.add(self._nodes.runtime.caller())
        task = None if self._blocks else asyncio.current_task()
        while lease := await self._leases.take():
            self._may_have_room.set()  # the next Pull waits until enough of the last response is begun
            started_at = time.monotonic()
            lease.task = task
            answer, begun = await self._handle(lease, started_at + STALE_SECONDS)
            lease.task = None
            if lease.lost and task and hasattr(task, "uncancel"):  # Python 3.10 does not count cancellations
                task.uncancel()
            self._leases.finish(lease, answer, begun, time.monotonic() - started_at)
            self._may_have_room.set()

    async def _handle(self, lease: Lease, stale_at: float) -> tuple[pb.DeliveryAnswer, int]:
        """Calls the handler for the lease's entries, until one fails or the rest should be given back. It also says how many it began."""
        delivery = lease.delivery
        log = delivery.log
        log_id = delivery.log_id
        attempt = delivery.attempt
        begun = 0
        try:
            for message in delivery.entries:
                lease.next_lsn = message.lsn
                is_stale = begun and time.monotonic() > stale_at
                if lease.lost or is_stale or self._is_stopping():
                    return pb.DeliveryAnswer(outcome=pb.OUTCOME_RELEASE, next_lsn=lease.next_lsn), begun
                begun += 1
                job = Job(message, log, log_id, attempt)
                if not job.data and message.value_bytes:
                    request = pb.ReadValueRequest(log_id=log_id, lsn=message.lsn)
                    job.data = await read_value(self._nodes, request, message.value_bytes, self._max_value_bytes)
                result = self._handler(job)
                if result is not None and inspect.isawaitable(result):
                    if self._blocks:
                        self._refuse(result)
                        return pb.DeliveryAnswer(outcome=pb.OUTCOME_RELEASE, next_lsn=lease.next_lsn), begun
                    await result
        except GeneratorExit:  # the event loop has gone
            raise
        except BaseException as error:
            return self._retry(lease, error), begun
        return pb.DeliveryAnswer(outcome=pb.OUTCOME_DONE), begun

    def _refuse(self, result: object) -> None:
        """Ends a blocking worker whose handler has left its work to an event loop."""
        if inspect.iscoroutine(result):
            result.close()  # or Python would also warn that it was never awaited
        self._fail(TypeError("handler is async, which needs a client from wpd.aio.connect"))

    def _retry(self, lease: Lease, error: BaseException) -> pb.DeliveryAnswer:
        answer = pb.DeliveryAnswer(outcome=pb.OUTCOME_RETRY, next_lsn=lease.next_lsn, error=_short_text(error))
        if isinstance(error, RetryAfter):
            answer.delay_micros = max(error.delay // timedelta(microseconds=1), 1)  # 0 asks for the node's own delay
        elif isinstance(error, SystemExit | KeyboardInterrupt):
            self._fail(error)
        elif not lease.lost and not self._abandoned:
            where = f"attempt {lease.delivery.attempt} at LSN {lease.next_lsn} of log {lease.delivery.log!r}"
            logger.warning("%s: %s has failed", self._what, where, exc_info=error)
        return answer


def _cancel(background: object) -> None:
    """A thread cannot be cancelled. It ends once its wait or its handler does."""
    if isinstance(background, asyncio.Task):
        background.cancel()


def _short_text(error: BaseException) -> str:
    """Returns as much of an error's text as a node keeps."""
    try:
        text = f"{type(error).__name__}: {error}"
    except Exception:  # its __str__ has failed, and the log has the rest
        text = type(error).__name__
    return text.encode(errors="replace")[:_ERROR_BYTES_MAX].decode(errors="ignore")
