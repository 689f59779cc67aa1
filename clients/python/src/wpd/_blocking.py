"""The blocking form. Each method runs the coroutine of the same name in the caller's thread, and has its description."""

import functools
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from . import _checks as check
from . import _client, _log, _log_reader, _prefix, _reader, _snapshot, _writer
from ._client import TIMEOUT
from ._encoding import encode_entry
from ._nodes import Nodes
from ._queue import Batch
from ._reader import Item, Place
from ._runtime import Blocking, Closable, iterate, run
from ._security import TLS, Token, TokenFile, Tokens
from ._values import Entry, Headers, Position, PrefixEntry

Self = TypeVar("Self", bound="_Closable")
P = ParamSpec("P")
T = TypeVar("T")
U = TypeVar("U")


def _converts(method: Callable[Concatenate[Any, P], T], convert: Callable[[T], U]) -> Callable[Concatenate[Any, P], U]:
    """Returns a method that calls one of the asyncio form, and converts the result."""

    @functools.wraps(method)
    def call(self: Any, /, *arguments: P.args, **options: P.kwargs) -> U:
        return convert(method(self._core, *arguments, **options))

    return call


def _blocks(method: Callable[Concatenate[Any, P], Awaitable[T]]) -> Callable[Concatenate[Any, P], T]:
    return _converts(method, run)


def _opens(method: Callable[Concatenate[Any, P], Awaitable[T]], wrap: Callable[[T], U]) -> Callable[Concatenate[Any, P], U]:
    return _converts(method, lambda opening: wrap(run(opening)))


class _Closable:
    def __init__(self, core: Any) -> None:
        self._core = core

    close = _blocks(Closable.close)

    def __enter__(self: Self) -> Self:
        run(self._core.__aenter__())
        return self

    def __exit__(self, *exception: object) -> None:
        run(self._core.__aexit__(*exception))


class Receipt:
    """The outcome of a submitted entry."""

    __slots__ = ("_place",)
    _place: tuple[Batch, int]  # set by the writer, because a call of __init__ would take a tenth of a submit

    def result(self, timeout: float | None = None) -> int:
        """Waits until the entry is durable and returns its LSN, or raises why there is none. It can be called again.

        After timeout seconds it raises TimeoutError, which does not withdraw the entry.
        """
        batch, index = self._place
        if timeout is not None and not run(batch.wait(0 if timeout == 0 else check.seconds("timeout", timeout), index)):
            raise TimeoutError(f"the entry has no outcome after {timeout:g} s, and may still be stored")
        return batch.lsn + index if batch.lsn else run(batch.lsn_at(index))


def _blocking_receipt(core: _writer.Receipt) -> Receipt:
    receipt = Receipt()
    receipt._place = core._place
    return receipt


class Writer(_Closable):
    __doc__ = _writer.Writer.__doc__

    def __init__(self, core: _writer.Writer) -> None:
        self._core: _writer.Writer = core
        self._queue = core._queue
        self.stored_at_open = core.stored_at_open

    def submit(self, data: bytes = b"", *, key: bytes | None = None, headers: Headers = (), tombstone: bool = False) -> Receipt:
        """Is like append, but waits only for room in the buffer."""
        receipt = Receipt()
        try:  # a coroutine for each entry would halve the speed
            entry = encode_entry(data, key, headers, tombstone)
            receipt._place = self._queue.offer(entry) or run(self._queue.add([entry], atomic=False))
        except BaseException as error:
            self._core._session.not_taken(error)
            raise
        return receipt

    append = _blocks(_writer.Writer.append)
    submit_batch = _opens(_writer.Writer.submit_batch, _blocking_receipt)
    flush = _blocks(_writer.Writer.flush)
    confirm = _blocks(_writer.Writer.confirm)
    trim = _blocks(_writer.Writer.trim)
    wait_closed = _blocks(_writer.Writer.wait_closed)


class _BaseReader(_Closable, Generic[Item, Place]):
    _core: _reader.BaseReader[Item, Place]

    @property
    def position(self) -> Place:
        """Where to go on after the entries that the reader has returned."""
        return self._core.position

    def __iter__(self) -> Iterator[Item]:
        core = self._core
        ready = core._ready
        try:
            while (ready and not core._ended) or run(core._fill()):
                yield ready.popleft()
        finally:
            core._leave()

    def __next__(self) -> Item:
        if not run(self._core._fill()):
            raise StopIteration
        return self._core._ready.popleft()

    def batches(self) -> Iterator[list[Item]]:
        """Iterates over lists of the entries that have arrived together."""
        return iterate(self._core.batches())


class Reader(_BaseReader[Entry, Position]):
    __doc__ = _log_reader.Reader.__doc__


class PrefixReader(_BaseReader[PrefixEntry, str]):
    __doc__ = _prefix.PrefixReader.__doc__

    pages = _converts(_prefix.PrefixReader.pages, iterate)


class Snapshot(_Closable):
    __doc__ = _snapshot.Snapshot.__doc__

    def __init__(self, core: _snapshot.Snapshot) -> None:
        self._core: _snapshot.Snapshot = core
        self.position = core.position
        self.exists = core.exists

    def __iter__(self) -> Iterator[bytes]:
        return iterate(self._core)

    read = _blocks(_snapshot.Snapshot.read)
    readline = _blocks(_snapshot.Snapshot.readline)


class Log:
    __doc__ = _log.Log.__doc__

    def __init__(self, core: _log.Log) -> None:
        self._core = core
        self.name = core.name
        self.id = core.id

    def __repr__(self) -> str:
        return repr(self._core)

    info = _blocks(_log.Log.info)
    tail = _blocks(_log.Log.tail)
    trim = _blocks(_log.Log.trim)
    configure = _blocks(_log.Log.configure)
    fork = _opens(_log.Log.fork, lambda core: Log(core))
    append = _blocks(_log.Log.append)
    append_if = _blocks(_log.Log.append_if)
    append_value = _blocks(_log.Log.append_value)
    writer = _opens(_log.Log.writer, Writer)
    read = _converts(_log.Log.read, Reader)
    get_cursor = _blocks(_log.Log.get_cursor)
    list_cursors = _converts(_log.Log.list_cursors, iterate)
    set_cursor = _blocks(_log.Log.set_cursor)
    commit_cursor = _blocks(_log.Log.commit_cursor)
    delete_cursor = _blocks(_log.Log.delete_cursor)
    save_snapshot = _blocks(_log.Log.save_snapshot)
    read_snapshot = _opens(_log.Log.read_snapshot, Snapshot)


class Client(_Closable):
    __doc__ = _client.Client.__doc__

    create_log = _opens(_client.Client.create_log, Log)
    open_log = _opens(_client.Client.open_log, Log)
    list_logs = _converts(_client.Client.list_logs, iterate)
    delete_log = _blocks(_client.Client.delete_log)
    close_log = _blocks(_client.Client.close_log)
    append_if = _blocks(_client.Client.append_if)
    append_atomic = _blocks(_client.Client.append_atomic)
    read_prefix = _converts(_client.Client.read_prefix, PrefixReader)
    work = _blocks(_client.Client.work)
    link = _blocks(_client.Client.link)
    prefix_link = _blocks(_client.Client.prefix_link)


def connect(
    addresses: str | Iterable[str], *, token: Token = None, token_file: TokenFile = None, tls: bool | TLS = False, timeout: float = TIMEOUT
) -> Client:
    return Client(run(_client.open_client(Nodes(Blocking(), addresses, Tokens(token, token_file), tls, timeout))))


connect.__doc__ = _client.connect.__doc__
