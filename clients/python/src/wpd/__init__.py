"""The client of wpd, a write-ahead log service. wpd.connect blocks, and wpd.aio.connect is for asyncio."""

import pkgutil as _pkgutil

from . import aio
from ._blocking import Client, Log, PrefixReader, Reader, Receipt, Snapshot, Writer, connect
from ._client import AtomicPart
from ._errors import (
    DataLossError,
    DeletedError,
    ExistsError,
    FencedError,
    NotFoundError,
    RefusedError,
    TailMismatchError,
    TrimmedError,
    UnavailableError,
    UnknownOutcomeError,
    WpdError,
)
from ._values import TLS, AppendResult, Cursor, DeletedLog, Entry, LogInfo, NewEntry, Position, PrefixEntry, PrefixPage, PrefixTrim

__all__ = [
    "TLS",
    "AppendResult",
    "AtomicPart",
    "Client",
    "Cursor",
    "DataLossError",
    "DeletedError",
    "DeletedLog",
    "Entry",
    "ExistsError",
    "FencedError",
    "Log",
    "LogInfo",
    "NewEntry",
    "NotFoundError",
    "Position",
    "PrefixEntry",
    "PrefixPage",
    "PrefixReader",
    "PrefixTrim",
    "Reader",
    "Receipt",
    "RefusedError",
    "Snapshot",
    "TailMismatchError",
    "TrimmedError",
    "UnavailableError",
    "UnknownOutcomeError",
    "WpdError",
    "Writer",
    "aio",
    "connect",
]

# A user's own generated code is in wpd.log.v1, in another folder named wpd. This package must not hide it.
__path__ = _pkgutil.extend_path(__path__, __name__)
