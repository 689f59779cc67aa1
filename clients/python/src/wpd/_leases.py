"""The deliveries that a worker holds, and how many more it should pull."""

import asyncio
import collections
import functools
import math
import threading
import time
from collections.abc import Callable

from ._generated import pb
from ._runtime import Runtime
from ._subscription import Answers

PULL_ENTRIES_MAX = 4096
STALE_SECONDS = 1  # entries that have waited so long behind slow ones are given back, for other workers
_AHEAD_SECONDS = 0.2  # of work for each slot. They are held in two runs, so that one can be pulled while the other is handled
_STEP_MAX = 4  # one short delivery says little about the next, so it changes the number of entries to hold by this factor at most
_UNCONFIRMED_MAX = 8192


class Lease:
    __slots__ = ("delivery", "extended_at", "lost", "next_lsn", "received_at", "task")

    def __init__(self, delivery: pb.Delivery, now: float) -> None:
        self.delivery = delivery
        self.received_at = now
        self.extended_at = now  # infinite while an extension is under way
        self.next_lsn = 0  # of the entry that is being handled
        self.lost = False
        self.task: asyncio.Task[None] | None = None  # with asyncio, that of its slot while it runs


class Leases:
    """Each lease waits until a slot takes it, and then runs. It gets one last answer, from finish or from a release."""

    def __init__(
        self, runtime: Runtime, answers: Answers, concurrency: int, lease_seconds: float, pull_is_ending: Callable[[], bool]
    ) -> None:
        self._answers = answers
        self._concurrency = concurrency
        self._lease_seconds = lease_seconds
        self._pull_is_ending = pull_is_ending
        self._lock = threading.Lock()  # never held across an await
        self._waiting: collections.deque[Lease] = collections.deque()  # oldest first
        self._running: set[Lease] = set()
        self._held_entries = 0  # of both
        # At a shutdown, an answer could free entries for the worker's own Pull just as that is cancelled. So it waits here.
        self._withheld: list[pb.DeliveryAnswer] = []
        self._ahead = 1  # how many entries to hold for each slot. It follows the speed of the handler
        self._last_pull_deliveries = 0
        self._arrived = runtime.event()
        self._closed = False

    def wanted(self) -> tuple[int, int]:
        """Returns how many entries to pull now, which may be 0 or less, and the most for one delivery."""
        with self._lock:
            # To wait until half of the last response is begun bounds the memory, whatever the entries' size.
            if len(self._waiting) > self._last_pull_deliveries / 2 or self._answers.unconfirmed > _UNCONFIRMED_MAX:
                return 0, 0
            free_slots = self._concurrency - len(self._running) - len(self._waiting)
            room = self._concurrency * self._ahead - self._held_entries
            return min(max(free_slots, room), PULL_ENTRIES_MAX), math.ceil(self._ahead / 2)

    def is_empty(self) -> bool:
        with self._lock:
            return not self._held_entries and not self._withheld

    def add(self, response: pb.PullResponse) -> None:
        now = time.monotonic()
        with self._lock:
            self._last_pull_deliveries = len(response.deliveries)
            for delivery in response.deliveries:
                self._waiting.append(Lease(delivery, now))
                self._held_entries += len(delivery.entries)
            if self._closed:
                self._release_waiting(math.inf)
            if self._waiting:
                self._arrived.set()

    async def take(self) -> Lease | None:
        """Waits for a lease to run. It returns None after close."""
        while True:
            with self._lock:
                if self._closed:
                    return None
                if self._waiting:
                    lease = self._waiting.popleft()
                    self._running.add(lease)
                    return lease
                self._arrived.clear()
            await self._arrived.wait()

    def finish(self, lease: Lease, answer: pb.DeliveryAnswer, begun: int, seconds: float) -> None:
        """Ends a running lease, whose slot has spent the seconds on so many entries."""
        with self._lock:
            self._running.remove(lease)
            self._answer_last(lease, answer)
            if begun:
                self._adapt(begun, seconds)

    def _adapt(self, entries: int, seconds: float) -> None:
        fitting = int(_AHEAD_SECONDS * entries / max(seconds, 1e-6))
        least = math.ceil(self._ahead / _STEP_MAX) if seconds < _AHEAD_SECONDS else 1  # a short delay may be a pause of the process
        most = min(self._ahead * _STEP_MAX, 2 * PULL_ENTRIES_MAX)
        self._ahead = min(max(fitting, least), most)

    def close(self) -> None:
        """Gives back all leases that wait now or arrive later."""
        with self._lock:
            self._closed = True
            self._release_waiting(math.inf)
            self._arrived.set()

    def send_withheld(self) -> None:
        """Must be called once the last Pull has ended."""
        with self._lock:
            for answer in self._withheld:
                self._answers.add(answer)
            self._withheld.clear()

    def tick(self) -> None:
        """Gives back the leases that have waited for too long, and extends those that are due."""
        now = time.monotonic()
        with self._lock:
            if len(self._running) == self._concurrency and self._release_waiting(now - STALE_SECONDS):
                self._ahead = 1
            for lease in *self._running, *self._waiting:
                if now - lease.extended_at > self._lease_seconds / 3:
                    lease.extended_at = math.inf
                    answer = pb.DeliveryAnswer(receipt=lease.delivery.receipt, outcome=pb.OUTCOME_WORKING, next_lsn=lease.next_lsn)
                    self._answers.add(answer, functools.partial(_extended, lease, now))

    def _release_waiting(self, received_before: float) -> bool:
        """Reports whether there were any."""
        count = len(self._waiting)
        while self._waiting and self._waiting[0].received_at < received_before:
            self._answer_last(self._waiting.popleft(), pb.DeliveryAnswer(outcome=pb.OUTCOME_RELEASE))
        return len(self._waiting) < count

    def _answer_last(self, lease: Lease, answer: pb.DeliveryAnswer) -> None:
        answer.receipt = lease.delivery.receipt
        if self._pull_is_ending():
            self._withheld.append(answer)
        else:
            self._answers.add(answer)
        self._held_entries -= len(lease.delivery.entries)


def _extended(lease: Lease, asked_at: float, counted: bool) -> None:
    if counted:
        lease.extended_at = asked_at
        return
    lease.lost = True
    if lease.task:
        lease.task.cancel()
