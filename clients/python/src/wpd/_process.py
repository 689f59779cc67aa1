"""What happens to clients when their process exits or forks."""

import atexit
import contextlib
import ctypes
import os
import threading
import time
import weakref
from typing import TYPE_CHECKING

from ._errors import RefusedError, refusal

if TYPE_CHECKING:
    from ._runtime import Connection
    from ._session import Session

forked = False  # this process is a fork of one that had connected, so it must not touch gRPC
sessions: set["Session"] = set()  # of the writers that are not closed
connections: weakref.WeakSet["Connection"] = weakref.WeakSet()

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
        threading._register_atexit(_drain)  # type: ignore[attr-defined]


def _after_fork() -> None:
    global forked
    forked = True
    # To free a call or a channel would end it on the parent's socket. Only a leaked reference outlasts the exit.
    inherited = [(connection, *connection.streams, *connection.short_calls) for connection in connections]
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(inherited))
    while sessions:
        sessions.pop().disown(fork_error())


def _drain() -> None:
    start = time.monotonic()
    for session in sessions.copy():
        session.drain(start)


def _at_exit() -> None:
    try:
        _drain()  # other threads may have submitted more
    finally:
        for session in sessions.copy():
            session.report_unconfirmed()
