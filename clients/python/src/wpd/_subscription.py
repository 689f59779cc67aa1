"""The calls that a worker makes. They are repeated through any outage."""

import threading
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Literal

from . import _checks as check
from ._download import Download
from ._errors import Failure, WpdError
from ._generated import calls, pb
from ._nodes import Nodes, Retry

Order = Literal["log", "key", "none"]
OnResult = Callable[[bool], None]
"""Is told whether an answer has counted. It has not if it was late, or if the call has failed."""

_ORDERS = {None: pb.ORDER_UNSPECIFIED, "log": pb.ORDER_LOG, "key": pb.ORDER_KEY, "none": pb.ORDER_NONE}
_LEASE = timedelta(seconds=30)
_LEASE_MIN = timedelta(seconds=1)
_LEASE_MAX = timedelta(hours=12)
_PULL_WAIT_MICROS = 20_000_000
_ANSWERS_PER_CALL = 2048  # so many fit into a request even if each has an error's text


def first_pull(
    name: str,
    log: str | None,
    prefix: str | None,
    order: Order | None,
    start: str | int,
    max_attempts: int | None,
    dead_letters: str | None,
    lease: timedelta | None,
) -> pb.PullRequest:
    """Checks the arguments. The call does not wait, because until the worker has the id, a repeat would undo a deletion."""
    request = pb.PullRequest(start=start if isinstance(start, str) else str(check.integer("start", start)))
    request.subscription.name = check.name(name)
    if log is not None and prefix is None:
        request.subscription.log = check.text("log", log, 255)
    elif prefix is not None and log is None:
        request.subscription.prefix = check.text("prefix", prefix, 255)
    else:
        raise ValueError("give either log or prefix")
    if order not in _ORDERS:
        raise ValueError(f'order must be "log", "key" or "none", not {order!r}')
    request.config.order = _ORDERS[order]
    if max_attempts is not None and dead_letters is not None:
        request.config.max_attempts = check.integer("max_attempts", max_attempts, high=2**32 - 1)
        request.config.dead_letters = check.text("dead_letters", dead_letters, 255)
    elif max_attempts is not None or dead_letters is not None:
        raise ValueError("give both max_attempts and dead_letters, or neither")
    lease = _LEASE if lease is None else check.instance("lease", lease, timedelta)
    if not _LEASE_MIN <= lease <= _LEASE_MAX:
        raise ValueError(f"lease must be from a second to 12 hours, not {lease}")
    request.lease_micros = check.duration("lease", lease)
    return request


class Pulls:
    """Makes one Pull at a time."""

    def __init__(self, nodes: Nodes, first: pb.PullRequest) -> None:
        self.ref = first.subscription
        source = f"log {self.ref.log!r}" if self.ref.log else f"prefix {self.ref.prefix!r}"
        self.what = f"work on subscription {self.ref.name!r} of {source}"
        self._request = first
        self._download = Download(nodes, self.what, calls.PULL, lambda: first, patient=True)  # unlike a unary call, it can be cancelled

    async def pull(self, entries: int, run: int, accept: Callable[[pb.PullResponse], None]) -> None:
        request = self._request
        request.entries = entries
        request.run = run
        while response := await self._download.receive():
            if not self.ref.id:
                self.ref.id = response.id
                request.ClearField("config")  # an operator may change it
                request.ClearField("start")
                request.wait_micros = _PULL_WAIT_MICROS
            accept(response)

    def close(self) -> None:
        self._download.close()


class Answers:
    """Sends a worker's answers in batches. Each task or thread that runs send_all makes one call at a time."""

    def __init__(self, nodes: Nodes, pulls: Pulls, on_progress: Callable[[], None], on_error: Callable[[WpdError], None]) -> None:
        self._nodes = nodes
        self._pulls = pulls
        self._on_progress = on_progress
        self._on_error = on_error
        self._lock = threading.Lock()  # never held across an await or a callback
        self._queue: list[tuple[pb.DeliveryAnswer, OnResult | None]] = []
        self._filled = nodes.runtime.event()
        self._confirmed = nodes.runtime.event()
        self._closed = False
        self.unconfirmed = 0  # the answers that have no result yet

    def add(self, answer: pb.DeliveryAnswer, on_result: OnResult | None = None) -> None:
        with self._lock:
            self._queue.append((answer, on_result))
            self.unconfirmed += 1
            if len(self._queue) == 1:
                self._filled.set()

    async def drain(self, timeout: float) -> bool:
        """Waits until all answers have a result. It returns False if the timeout has passed first."""
        deadline = time.monotonic() + timeout
        while True:
            self._confirmed.clear()
            if not self.unconfirmed:
                return True
            if not await self._confirmed.wait(deadline - time.monotonic()):
                return False

    def close(self) -> None:
        with self._lock:
            self._closed = True
            self._filled.set()

    async def send_all(self) -> None:
        while batch := await self._next_batch():
            try:
                late = set(await self._send([answer for answer, _ in batch]))
            except WpdError as error:
                self._on_error(error)
                late = set(range(len(batch)))
            for index, (_, on_result) in enumerate(batch):
                if on_result:
                    on_result(index not in late)
            with self._lock:
                self.unconfirmed -= len(batch)
            self._confirmed.set()
            self._on_progress()

    async def _next_batch(self) -> list[tuple[pb.DeliveryAnswer, OnResult | None]]:
        """Returns an empty one after close."""
        while True:
            with self._lock:
                if self._closed:
                    return []
                if batch := self._queue[:_ANSWERS_PER_CALL]:
                    del self._queue[:_ANSWERS_PER_CALL]
                    return batch
                self._filled.clear()
            await self._filled.wait()

    async def _send(self, answers: list[pb.DeliveryAnswer]) -> list[int]:
        """Returns the indexes of the answers that have not counted."""
        request = pb.AnswerRequest(subscription=self._pulls.ref, answers=answers)
        retry = Retry(self._nodes, self._pulls.what)
        while not self._closed:
            try:
                return list((await retry.call(calls.ANSWER, request)).late)
            except Failure as failure:
                await retry.failed(failure, patient=True)
        return list(range(len(answers)))
