"""A writer's entries, from their submission to their verdicts. It makes no calls."""

import collections
import math
import threading
import time
from typing import Any

from ._encoding import BATCH_ENTRIES_MAX, encode_batch
from ._errors import Failure, UnknownOutcomeError, WpdError, refusal, unknown_outcome
from ._runtime import Event, Runtime

UNANSWERED_MAX = 64  # the log remembers the LSNs of so many batches
BATCH_BYTES = 960 << 10  # nearly a whole request, because each message costs several switches between threads
ENTRY_OVERHEAD = 64  # about what Python needs for an entry besides its bytes

# With these reasons, a stream has stored nothing after the error's last_sequence.
_CERTAIN_REASONS = ("FENCED", "DELETED", "NOT_FOUND", "UNKNOWN_PRODUCER")


class Batch:
    """Entries that are stored together. Once done is set, it has an LSN, an error, or pieces that have taken its place."""

    __slots__ = ("atomic", "cost", "count", "done", "entries", "error", "lsn", "pieces", "reported", "sequence")

    def __init__(self, entries: list[bytes], done: Event, *, atomic: bool = False) -> None:
        self.entries = entries
        self.cost = cost_of(entries)
        self.atomic = atomic  # it must not be split
        self.sequence = 0  # given at the first send
        self.done = done
        self.lsn = 0
        self.error: WpdError | None = None
        self.count = 0  # of its entries, once it has an error
        self.reported = False  # the user has got the error
        self.pieces: list[Batch] = []

    async def lsn_at(self, index: int) -> int:
        await self.done.wait()
        if self.pieces:
            return await self.pieces[index].lsn_at(0)
        if self.error:
            self.reported = True
            raise self.error.with_traceback(None)
        return self.lsn + index

    async def wait(self, timeout: float | None = None, index: int = -1) -> bool:
        """Waits for the verdict of an entry, by default the last. Returns False if the timeout has passed first."""
        start = time.monotonic()
        done = await self.done.wait(timeout)
        if done and self.pieces:
            return await self.pieces[index].wait(None if timeout is None else start + timeout - time.monotonic())
        return done


def cost_of(entries: list[bytes]) -> int:
    return sum(map(len, entries)) + ENTRY_OVERHEAD * len(entries)


class Queue:
    """Safe for threads. Batches get their verdicts in order, and a batch that was sent stays unchanged until the log refuses it."""

    def __init__(self, runtime: Runtime, cost_max: int) -> None:
        self._runtime = runtime
        self._cost_max = cost_max
        self._lock: Any = threading.RLock()  # never held across an await
        self._batches: collections.deque[Batch] = collections.deque()  # those without a verdict
        self._open: Batch | None = None  # the last of them, while it takes more entries
        self._cost = 0
        self._waiting: collections.OrderedDict[object, Event] = collections.OrderedDict()  # the callers that wait for room
        self._failed: list[Batch] = []  # since the last flush
        self._sender: Event | None = None  # wakes the sender of the present stream
        self._sent = 0  # how many of the batches that stream has
        self._next_sequence = 1
        self._stored = 0  # the log has the entries up to this sequence
        self._sent_earlier = 0  # earlier streams have got the entries up to this sequence
        self._resent = 0  # no new batch is sent until the batches up to this sequence are answered
        self.refusal: WpdError | None = None  # for all new entries
        self._stop: WpdError | None = None  # the refusal at which the queue has stopped
        self._is_attached = False  # a stream has opened
        self.changed = time.monotonic()  # when it got an answer, or an entry while it was idle

    @property
    def idle(self) -> bool:
        return not self._batches

    def waiting_since(self) -> float:
        """Returns since when a caller has waited for the node without an answer."""
        return self.changed if self._batches or not self._is_attached else math.inf

    def check_open(self) -> None:
        if self.refusal:
            raise self.refusal.with_traceback(None)

    def _check_not_nested(self, caller: object = None) -> None:
        """A call from a signal handler would wait for ever for the call that it has interrupted."""
        if self._lock._is_owned() or caller in self._waiting:
            raise RuntimeError("a signal handler cannot use the writer that it has interrupted: set a flag there, or call sys.exit")

    def offer(self, entry: bytes) -> tuple[Batch, int] | None:
        """Adds an entry to the open batch, if it fits there and need not wait. This is the path of most entries."""
        cost = len(entry) + ENTRY_OVERHEAD
        if self._lock._is_owned():  # add() raises
            return None
        with self._lock:
            batch = self._open
            if batch is None or self._waiting or self._cost + cost > self._cost_max:
                return None
            index = len(batch.entries)
            if batch.cost + cost > BATCH_BYTES or index == BATCH_ENTRIES_MAX:
                return None
            self._cost += cost
            batch.cost += cost
            batch.entries.append(entry)
        return batch, index

    async def add(self, entries: list[bytes], *, atomic: bool) -> tuple[Batch, int]:
        """Waits for room, and adds the entries. If the wait is cancelled, they are not added."""
        caller = self._runtime.caller()
        self._check_not_nested(caller)
        cost = cost_of(entries)
        try:
            while True:
                with self._lock:
                    self.check_open()
                    is_first = next(iter(self._waiting), caller) == caller
                    if is_first and (self._cost + cost <= self._cost_max or not self._batches):
                        previous = self._open
                        batch, index = self._add_locked(entries, cost, atomic)
                        break
                    turn = self._runtime.event()
                    self._waiting[caller] = turn
                await turn.wait()
        finally:
            with self._lock:
                if self._waiting.pop(caller, None):
                    self._wake_waiting_locked()
        # A loop of submissions must let the sender run before the buffer is full. But if it did so for each new batch,
        # the sender would take that at once, with a single entry.
        if atomic or previous not in (None, batch):
            await self._runtime.let_others_run()
        return batch, index

    def _add_locked(self, entries: list[bytes], cost: int, atomic: bool) -> tuple[Batch, int]:
        self._cost += cost
        batch = None if atomic else self._open
        if batch and batch.cost + cost <= BATCH_BYTES and len(batch.entries) < BATCH_ENTRIES_MAX:
            batch.cost += cost
            batch.entries += entries
            return batch, len(batch.entries) - 1
        if not self._batches:
            self.changed = time.monotonic()
        batch = Batch(entries, self._runtime.event(), atomic=atomic)
        self._open = None  # Ctrl-C between these steps must not leave an earlier batch open
        self._batches.append(batch)
        self._open = None if atomic else batch
        self._wake_sender_locked()
        return batch, 0

    def _wake_waiting_locked(self) -> None:
        if self._waiting:
            next(iter(self._waiting.values())).set()

    def _wake_sender_locked(self) -> None:
        if self._sender and self._sent < min(len(self._batches), UNANSWERED_MAX):
            self._sender.set()

    async def drain(self, timeout: float | None = None) -> bool:
        """Waits for the verdicts of all batches so far. Returns False if the timeout has passed first."""
        self._check_not_nested()
        with self._lock:
            last = self._batches[-1] if self._batches else None
            self._wake_sender_locked()
        return last is None or await last.wait(timeout)

    def unconfirmed(self) -> tuple[int, WpdError | None]:
        """Counts the entries that have no verdict, or an error that the user has not got. It returns the first such error too."""
        with self._lock:
            failed = [batch for batch in self._failed if not batch.reported]
            count = sum(batch.count for batch in failed) + sum(len(batch.entries) for batch in self._batches)
        return count, failed[0].error if failed else None

    async def flush(self) -> None:
        """Drains the queue, and raises the first error that the user has not got."""
        await self.drain()
        with self._lock:
            failed = self._failed
            self._failed = []
        for batch in failed:
            if batch.error and not batch.reported:
                raise batch.error.with_traceback(None)

    def attach(self, sender: Event, last_sequence: int, *, resumed: bool) -> None:
        """Gives all batches to a stream that has just opened."""
        with self._lock:
            if not resumed:
                self._next_sequence = last_sequence + 1
                self._resent = 0
            self._stored = last_sequence
            self._is_attached = True
            self._sender = sender
            self._sent = 0
            self._wake_sender_locked()

    def detach(self) -> None:
        """Precedes the opening of a stream, and makes all that was sent count as sent on an earlier one."""
        with self._lock:
            self._sender = None
            self._sent_earlier = self._next_sequence - 1

    def take(self, sender: Event) -> bytes | None:
        """Returns the next request for a stream, if one may be sent."""
        with self._lock:
            if sender is not self._sender or self._sent >= min(len(self._batches), UNANSWERED_MAX):
                return None
            batch = self._batches[self._sent]
            if not batch.sequence:
                if 0 < self._batches[0].sequence <= self._resent:
                    return None
                batch.sequence = self._next_sequence
                self._next_sequence += len(batch.entries)
            if batch is self._open:
                self._open = None
            self._sent += 1
            entries = batch.entries
        return encode_batch(batch.sequence, entries)

    def answer(self, sequence: int, lsn: int) -> None:
        with self._lock:
            if not self._sent or self._batches[0].sequence != sequence:
                raise WpdError(f"the node has answered sequence {sequence}, which is not that of the oldest unanswered batch")
            self._sent -= 1
            self.changed = time.monotonic()
            self._decide_locked(self._batches.popleft(), lsn, None if lsn else _lsn_lost("the log no longer remembers it"))
            self._wake_sender_locked()

    def _decide_locked(self, batch: Batch, lsn: int, error: WpdError | None) -> None:
        batch.lsn = lsn
        batch.error = error
        if error:
            batch.count = len(batch.entries)
            while self._failed and self._failed[-1].reported:
                self._failed.pop()
            self._failed.append(batch)
        batch.entries = []  # receipts keep the batch
        self._cost -= batch.cost
        batch.done.set()
        self._wake_waiting_locked()

    def refuse(self, last_sequence: int, error: WpdError, *, stop: bool) -> None:
        """Handles the refusal of the batch after last_sequence. The later ones are not stored, and get new sequences.

        The earlier ones are stored. They are sent again for their LSNs, and before any other, because a second refusal
        would make the log forget them. A batch of several appends is sent again in pieces, so that only the bad one fails.
        """
        with self._lock:
            self.changed = time.monotonic()
            self._stored = last_sequence
            self._resent = last_sequence
            index = next((i for i, batch in enumerate(self._batches) if batch.sequence == last_sequence + 1), None)
            if index is None:
                raise error
            refused, *later = self._take_back_locked(index, last_sequence)
            if len(refused.entries) > 1 and not refused.atomic:
                refused.pieces = [Batch([entry], self._runtime.event()) for entry in refused.entries]
                refused.entries = []
                refused.done.set()
                self._batches += refused.pieces + later
            else:
                self._decide_locked(refused, 0, error)
                self._go_on_locked(later, error if stop else None)

    def _take_back_locked(self, index: int, last_sequence: int) -> list[Batch]:
        """Removes the batches from an index on, which are not stored. The next batch to be sent will follow last_sequence."""
        self._sender = None
        self._next_sequence = last_sequence + 1
        batches = [self._batches.pop() for _ in range(len(self._batches) - index)][::-1]
        for batch in batches:
            batch.sequence = 0
        return batches

    def _go_on_locked(self, later: list[Batch], stop: WpdError | None) -> None:
        """Puts back the batches after a failed one, or fails them too."""
        if stop is None:
            self._batches += later
            return
        self.refuse_new(_stopped_at(stop))
        self._stop = stop
        for batch in later:
            self._decide_locked(batch, 0, _stopped_at(stop))

    @property
    def stopped(self) -> WpdError | None:
        """The refusal at which the queue has stopped, once the batches before it have their answers."""
        return None if self._batches else self._stop

    def stop(self, cause: BaseException) -> None:
        """Stops at an entry that was never added, unless the queue takes no entries anyway."""
        with self._lock:
            if not self.refusal:
                self._stop = _stopped_at(cause)
                self.refuse_new(self._stop)

    def disown(self, error: WpdError) -> None:
        """Ends the copy of the queue in a forked process. The parent sends the entries, and gets their errors."""
        self._lock = threading.RLock()  # a thread of the parent may have held it
        self.refuse_new(error)
        self.end(unknown_outcome(error))
        self._failed = []

    def refuse_new(self, error: WpdError, *, if_idle: bool = False) -> None:
        with self._lock:
            if self.idle or not if_idle:
                self._open = None
                self.refusal = self.refusal or error
                self._wake_waiting_locked()

    def renumber(self, last_sequence: int, error: WpdError, *, stop: bool) -> None:
        """Prepares the batches for a new producer, but for those that the forgotten one may have stored."""
        with self._lock:
            unknown = None
            while self._batches and 0 < self._batches[0].sequence <= self._sent_earlier:
                unknown = unknown_outcome(error)
                self._decide_locked(self._batches.popleft(), 0, unknown)
            self._resent = 0
            self._go_on_locked(self._take_back_locked(0, last_sequence), unknown if stop else None)

    def _may_be_stored(self, batch: Batch, failure: Failure | None) -> bool:
        if not batch.sequence:
            return False
        if failure is None or failure.reason not in _CERTAIN_REASONS or not failure.detail.HasField("last_sequence"):
            return True
        return batch.sequence <= max(self._sent_earlier, failure.detail.last_sequence)

    def end(self, error: WpdError, failure: Failure | None = None) -> None:
        """Gives each batch its verdict. failure is that of the stream which has got the batches, if error follows from it."""
        with self._lock:
            self._sender = None
            self._sent = 0
            self.refuse_new(error)
            stored = max(self._stored, failure.detail.last_sequence if failure else 0)
            while self._batches:
                batch = self._batches.popleft()
                verdict = error
                if 0 < batch.sequence <= stored:
                    verdict = _lsn_lost(str(error))
                    verdict.__cause__ = error
                elif self._may_be_stored(batch, failure):
                    verdict = unknown_outcome(error)
                self._decide_locked(batch, 0, verdict)


def _stopped_at(cause: BaseException) -> WpdError:
    return refusal("STOPPED", f"the writer has stopped at an earlier entry: {str(cause) or type(cause).__name__}")


def _lsn_lost(cause: str) -> UnknownOutcomeError:
    return UnknownOutcomeError(f"the entry is stored, but its LSN is unknown: {cause}")
