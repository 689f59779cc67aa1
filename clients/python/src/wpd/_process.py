"""What happens to clients when their process exits or forks."""

import atexit
import contextlib
import ctypes
import multiprocessing
import os
import signal
import sys
import threading
import time
import weakref
from typing import Any, Protocol, TextIO

from ._errors import RefusedError, refusal


class Session(Protocol):
    """What the end of the process, or a fork, needs of a writer's session."""

    def drain(self, start: float, /) -> None: ...
    def report_unconfirmed(self) -> None: ...
    def disown(self, error: RefusedError, /) -> None: ...


forked = False  # this process is a fork of one that had connected, so it must not touch gRPC
sessions: set[Session] = set()  # of the writers that are not closed
unconfirmed = False  # a writer has reported entries that may not be stored
connections: weakref.WeakSet[Any] = weakref.WeakSet()  # each has its open streams

_REPORT_SECONDS = 1

_connected = False


def fork_error() -> RefusedError:
    advice = 'connect only after the fork, or use multiprocessing.get_context("spawn")'
    return refusal("CLOSED", f"gRPC does not work in a fork of a process that has connected: {advice}")


def begin() -> None:
    """Must precede the first use of gRPC for each client."""
    global _connected
    if forked:
        raise fork_error()
    if _connected:
        return
    _connected = True
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=_after_fork)
    atexit.register(_at_exit)
    # A new stream needs a thread, and Python 3.12 starts none in atexit. This hook runs earlier; concurrent.futures uses it too.
    with contextlib.suppress(AttributeError, RuntimeError):  # it is private, and refused once the main thread has ended
        threading._register_atexit(_before_exit)  # type: ignore[attr-defined]


def watch(session: Session) -> None:
    """Has a writer's unconfirmed entries reported when the process ends."""
    sessions.add(session)
    # SIGTERM is the ordinary end of a daemonic child of multiprocessing, such as the worker of a Pool.
    may_handle = threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    if multiprocessing.current_process().daemon and may_handle:
        signal.signal(signal.SIGTERM, _on_terminate)


def _on_terminate(number: int, frame: object) -> None:
    signal.signal(number, signal.SIG_DFL)
    try:
        reporter = threading.Thread(target=_report, name="wpd", daemon=True)  # the interrupted code may hold a queue's lock
        reporter.start()
        reporter.join(_REPORT_SECONDS)
    finally:
        signal.raise_signal(number)


def _after_fork() -> None:
    global forked, unconfirmed
    forked = True
    unconfirmed = False
    # To free a call or a channel would end it on the parent's socket. Only a leaked reference outlasts the exit.
    inherited = [(connection, *connection.streams) for connection in connections]
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(inherited))
    while sessions:
        sessions.pop().disown(fork_error())


def _drain() -> None:
    start = time.monotonic()
    for session in sessions.copy():
        session.drain(start)


def _report() -> None:
    for session in sessions.copy():
        session.report_unconfirmed()


def _before_exit() -> None:
    """Runs when the main thread has ended, and before Python waits for the others."""
    try:
        _drain()
    finally:
        if multiprocessing.parent_process() is not None:
            threading.Thread(target=_end_child, name="wpd", daemon=False).start()


def _end_child() -> None:
    """Takes the place of atexit, which a child of multiprocessing may skip. The exit code tells the parent of a loss."""
    own = (threading.main_thread(), threading.current_thread())
    while others := [thread for thread in threading.enumerate() if thread.is_alive() and not thread.daemon and thread not in own]:
        others[0].join()
    _at_exit()
    if unconfirmed:
        with contextlib.suppress(AttributeError, OSError, ValueError):  # it may be absent or closed
            sys.stdout.flush()
        os._exit(1)


def _at_exit() -> None:
    try:
        _drain()  # other threads may have submitted more
    finally:
        _report()
        has_failed = hasattr(sys, "last_value")  # an exception has ended the program
        if unconfirmed and not has_failed and sys.stderr:
            sys.stderr = _FailsLastFlush(sys.stderr)


class _FailsLastFlush:
    """Stands in for sys.stderr, because Python exits with 120 if it cannot flush that at its very end.

    A handler of atexit has no other way to fail the program. os._exit would skip the other handlers, and lose what open files buffer.
    """

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> object:
        return getattr(self._stream, name)

    def flush(self) -> None:
        self._stream.flush()
        if sys.is_finalizing():
            raise OSError("a writer has unconfirmed entries")
