"""The client of wpd, a write-ahead log service. wpd.connect blocks, and wpd.aio.connect is for asyncio."""

import pkgutil as _pkgutil

from . import aio
from ._blocking import Client, Log, PrefixReader, Reader, Receipt, Snapshot, Writer, connect
from ._client import AtomicPart
from ._config import Compaction, LogConfig, LogInfo
from ._errors import (
    DataLossError,
    DeletedError,
    ExistsError,
    FencedError,
    NotFoundError,
    RefusedError,
    RetryAfter,
    TailMismatchError,
    TrimmedError,
    UnavailableError,
    UnknownOutcomeError,
    WpdError,
)
from ._security import TLS
from ._values import AppendResult, Cursor, DeletedLog, Entry, Job, NewEntry, Position, PrefixEntry, PrefixPage, PrefixTrim

__all__ = [
    "TLS",
    "AppendResult",
    "AtomicPart",
    "Client",
    "Compaction",
    "Cursor",
    "DataLossError",
    "DeletedError",
    "DeletedLog",
    "Entry",
    "ExistsError",
    "FencedError",
    "Job",
    "Log",
    "LogConfig",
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
    "RetryAfter",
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
