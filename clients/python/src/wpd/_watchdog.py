"""Timeouts for streams. gRPC has only a deadline for a whole call, and its pings do not show that a node is stuck."""

import contextlib
import threading
from collections.abc import Callable, Collection, Iterator

from ._runtime import Runtime

_TICK_SECONDS = 0.25


class Watchdog:
    """Has one timer for a client, while there is something to watch."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._lock = threading.RLock()  # a signal handler may make a call
        self._watched: dict[Callable[[], bool], Callable[[], None]] = {}
        self._timer: object = None

    @contextlib.contextmanager
    def watch(self, is_due: Callable[[], bool], act: Callable[[], None]) -> Iterator[None]:
        """Calls act if is_due is true at two ticks in a row. After a pause of the process, answers so get time to arrive."""
        try:
            with self._lock:
                self._watched[is_due] = act
                self._timer = self._timer or self._runtime.call_later(_TICK_SECONDS, self._tick)
            yield
        finally:
            self._watched.pop(is_due, None)

    def _tick(self, were_due: Collection[object] = ()) -> None:
        due = {is_due: act for is_due, act in self._watched.copy().items() if is_due()}
        for is_due in due.keys() & were_due:
            due[is_due]()
        with self._lock:
            self._timer = self._runtime.call_later(_TICK_SECONDS, lambda: self._tick(due)) if self._watched else None
