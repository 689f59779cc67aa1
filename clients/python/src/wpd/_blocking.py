"""The blocking form. Each method runs the coroutine of the same name in the caller's thread. wpd.aio has the descriptions."""

from collections.abc import Callable, Iterable, Iterator
from datetime import timedelta
from typing import Any, Generic, TypeVar

from . import _checks as check
from . import _client, _log, _prefix, _reader, _snapshot, _writer
from ._client import TIMEOUT, AtomicPart
from ._encoding import encode_entry
from ._log import BUFFER_BYTES, VALUE_BYTES, Start
from ._queue import Batch
from ._reader import Item, Place
from ._runtime import Blocking, iterate, run
from ._snapshot import Source
from ._values import TLS, AppendResult, Cursor, Entry, Headers, LogInfo, NewEntry, Position, PrefixEntry, PrefixPage

Self = TypeVar("Self", bound="_Closable")
Class = TypeVar("Class", bound=type)


def _documented_by(core: type) -> Callable[[Class], Class]:
    """Gives a class and its methods the docstrings of their asyncio twins, for help()."""

    def copy(wrapper: Class) -> Class:
        wrapper.__doc__ = core.__doc__
        for name, member in vars(wrapper).items():
            if callable(member) and not name.startswith("_"):
                member.__doc__ = getattr(core, name).__doc__
        return wrapper

    return copy


class _Closable:
    _core: Any

    def close(self) -> None:
        """Does the same as the end of a "with" block. A writer is flushed first, and so are a client's."""
        run(self._core.close())

    def __enter__(self: Self) -> Self:
        run(self._core.__aenter__())
        return self

    def __exit__(self, *exception: object) -> None:
        run(self._core.__aexit__(*exception))


class Receipt:
    """The outcome of a submitted entry."""

    __slots__ = ("_place",)

    def __init__(self, place: tuple[Batch, int]) -> None:
        self._place = place

    def result(self, timeout: float | None = None) -> int:
        """Waits until the entry is durable and returns its LSN, or raises why there is none. It can be called again.

        After timeout seconds it raises TimeoutError, which does not withdraw the entry.
        """
        batch, index = self._place
        if timeout is not None and not run(batch.wait(0 if timeout == 0 else check.seconds("timeout", timeout), index)):
            raise TimeoutError(f"the entry has no outcome after {timeout:g} s, and may still be stored")
        return batch.lsn + index if batch.lsn else run(batch.lsn_at(index))


@_documented_by(_writer.Writer)
class Writer(_Closable):
    def __init__(self, core: _writer.Writer) -> None:
        self._core: _writer.Writer = core
        self._queue = core._queue

    @property
    def stored_at_open(self) -> int:
        """How many entries the named producer had stored when this writer opened."""
        return self._core.stored_at_open

    def append(self, data: bytes, *, key: bytes | None = None, headers: Headers = ()) -> int:
        return run(self._core.append(data, key=key, headers=headers))

    def submit(self, data: bytes, *, key: bytes | None = None, headers: Headers = ()) -> Receipt:
        try:
            entry = encode_entry(data, key, headers)
            return Receipt(self._queue.offer(entry) or run(self._queue.add([entry], atomic=False)))
        except BaseException as error:
            self._core._session.not_taken(error)
            raise

    def submit_batch(self, entries: Iterable[bytes | NewEntry]) -> Receipt:
        return Receipt(run(self._core.submit_batch(entries))._place)

    def flush(self) -> None:
        run(self._core.flush())

    def wait_closed(self) -> None:
        run(self._core.wait_closed())


class _BaseReader(_Closable, Generic[Item, Place]):
    def __init__(self, core: _reader.BaseReader[Item, Place]) -> None:
        self._core: _reader.BaseReader[Item, Place] = core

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
        try:
            while run(self._core._fill()):
                yield self._core._drain()
        finally:
            self._core._leave()


@_documented_by(_reader.Reader)
class Reader(_BaseReader[Entry, Position]):
    pass


@_documented_by(_prefix.PrefixReader)
class PrefixReader(_BaseReader[PrefixEntry, str]):
    _core: _prefix.PrefixReader

    def pages(self) -> Iterator[PrefixPage]:
        try:
            while page := run(self._core._next_page()):
                yield page
        finally:
            self._core._leave()


@_documented_by(_snapshot.Snapshot)
class Snapshot(_Closable):
    def __init__(self, core: _snapshot.Snapshot) -> None:
        self._core: _snapshot.Snapshot = core
        self.position = core.position
        self.exists = core.exists

    def __iter__(self) -> Iterator[bytes]:
        return iterate(self._core)

    def read(self, size: int | None = -1) -> bytes:
        return run(self._core.read(size))

    def readline(self) -> bytes:
        return run(self._core.readline())


@_documented_by(_log.Log)
class Log:
    def __init__(self, core: _log.Log) -> None:
        self._core = core
        self.name = core.name
        self.id = core.id

    def __repr__(self) -> str:
        return repr(self._core)

    def info(self, *, linearizable: bool = True) -> LogInfo:
        return run(self._core.info(linearizable=linearizable))

    def tail(self, *, linearizable: bool = True) -> int:
        return run(self._core.tail(linearizable=linearizable))

    def trim(self, before_lsn: int) -> None:
        run(self._core.trim(before_lsn))

    def append_if(self, expected_tail: int | Position, entries: Iterable[bytes | NewEntry]) -> AppendResult:
        return run(self._core.append_if(expected_tail, entries))

    def writer(
        self,
        *,
        producer: str | None = None,
        term: int | None = None,
        stop_on_error: bool | None = None,
        max_buffer_bytes: int = BUFFER_BYTES,
    ) -> Writer:
        opening = self._core.writer(producer=producer, term=term, stop_on_error=stop_on_error, max_buffer_bytes=max_buffer_bytes)
        return Writer(run(opening.__aenter__()))

    def read(
        self,
        start: Start = "earliest",
        end: int | None = None,
        *,
        follow: bool = False,
        linearizable: bool | None = None,
        strict: bool = True,
        cursor: str | None = None,
        max_value_bytes: int = VALUE_BYTES,
    ) -> Reader:
        reader = self._core.read(
            start, end, follow=follow, linearizable=linearizable, strict=strict, cursor=cursor, max_value_bytes=max_value_bytes
        )
        return Reader(reader)

    def get_cursor(self, name: str) -> Cursor:
        return run(self._core.get_cursor(name))

    def commit_cursor(self, name: str, position: int | Position) -> None:
        run(self._core.commit_cursor(name, position))

    def delete_cursor(self, name: str) -> None:
        run(self._core.delete_cursor(name))

    def save_snapshot(
        self, source: Source, position: int | Position, *, writer: Writer | None = None, trim: bool = False, keep: int | None = None
    ) -> None:
        core_writer = None if writer is None else check.instance("writer", writer, Writer)._core
        run(self._core.save_snapshot(source, position, writer=core_writer, trim=trim, keep=keep))

    def read_snapshot(self) -> Snapshot:
        return Snapshot(run(self._core.read_snapshot().__aenter__()))


@_documented_by(_client.Client)
class Client(_Closable):
    def __init__(self, core: _client.Client) -> None:
        self._core: _client.Client = core

    def create_log(
        self,
        name: str,
        *,
        exist_ok: bool = False,
        retention_age: timedelta | None = None,
        retention_bytes: int | None = None,
        max_entry_bytes: int | None = None,
    ) -> Log:
        creation = self._core.create_log(
            name, exist_ok=exist_ok, retention_age=retention_age, retention_bytes=retention_bytes, max_entry_bytes=max_entry_bytes
        )
        return Log(run(creation))

    def open_log(self, name: str) -> Log:
        return Log(run(self._core.open_log(name)))

    def list_logs(self, prefix: str = "", *, linearizable: bool = True) -> Iterator[LogInfo]:
        return iterate(self._core.list_logs(prefix, linearizable=linearizable))

    def delete_log(self, name: str) -> None:
        run(self._core.delete_log(name))

    def append_atomic(self, parts: Iterable[AtomicPart]) -> list[AppendResult]:
        return run(self._core.append_atomic(parts))

    def read_prefix(
        self,
        prefix: str,
        start: str = "earliest",
        *,
        follow: bool = False,
        linearizable: bool = True,
        strict: bool = True,
        max_value_bytes: int = VALUE_BYTES,
    ) -> PrefixReader:
        reader = self._core.read_prefix(
            prefix, start, follow=follow, linearizable=linearizable, strict=strict, max_value_bytes=max_value_bytes
        )
        return PrefixReader(reader)


def connect(addresses: str | Iterable[str], *, token: str | None = None, tls: bool | TLS = False, timeout: float = TIMEOUT) -> Client:
    return Client(run(_client.open_client(Blocking(), addresses, token, tls, timeout)))


connect.__doc__ = _client.connect.__doc__
