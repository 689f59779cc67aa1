"""The client for asyncio. Its objects belong to the event loop that has connected. Errors and values are those of wpd."""

from ._client import Client, connect
from ._log import Log
from ._log_reader import Reader
from ._prefix import PrefixReader
from ._snapshot import Snapshot
from ._writer import Receipt, Writer

__all__ = ["Client", "Log", "PrefixReader", "Reader", "Receipt", "Snapshot", "Writer", "connect"]
