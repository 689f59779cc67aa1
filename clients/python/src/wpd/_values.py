"""The values that calls take and return."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from . import _checks as check
from ._generated import pb

if TYPE_CHECKING:  # type checkers do not know that Position keeps its InitVars
    from typing import Final as InitVar
else:
    from dataclasses import InitVar

KEY_HEADER = "kafka.key"
NULL_HEADER = "kafka.null"
Headers = Mapping[str, bytes] | Iterable[tuple[str, bytes]]


@dataclass(frozen=True)
class Position:
    """Where to go on in a log. Store its three fields, tombstones_from and history.

    The fields reveal that the log was replaced, or that a recovery has lost entries. history is an opaque text that
    reveals that the bucket was put back to an earlier copy.

    tombstones_from is 0, except during a first pass over a compacted log. Without it, a read that resumes such a pass
    may be refused with the reason MISSED_DELETIONS.
    """

    log_id: int
    next_lsn: int
    incarnation: int
    # These are no fields, so astuple() and == see three numbers, while replace() keeps them.
    tombstones_from: InitVar[int] = 0
    history: InitVar[str] = ""
    _cursor: InitVar[tuple[str, int] | None] = None  # the name and the epoch of the cursor that its reader has opened

    def __post_init__(self, tombstones_from: int = 0, history: str = "", cursor: tuple[str, int] | None = None) -> None:  # noqa: RUF033
        check.integer("log_id", self.log_id)
        check.integer("next_lsn", self.next_lsn)
        check.integer("incarnation", self.incarnation, low=0)
        object.__setattr__(self, "tombstones_from", check.integer("tombstones_from", tombstones_from, low=0))
        object.__setattr__(self, "history", check.instance("history", history, str))
        object.__setattr__(self, "_cursor", cursor)


@dataclass(frozen=True)
class Cursor:
    """A consumer's position, and how many LSNs lie between it and the tail."""

    next_lsn: int
    lag: int
    name: str = field(default="", compare=False)
    hold: bool = field(default=False, compare=False)


@dataclass(frozen=True)
class AppendResult:
    """The entries have the LSNs from from_lsn to before to_lsn."""

    from_lsn: int
    to_lsn: int


@dataclass(frozen=True)
class NewEntry:
    """An entry to append, for the calls that take several. Plain bytes do for one without a key or headers."""

    data: bytes = b""
    key: bytes | None = None
    headers: Headers = ()
    tombstone: bool = False


def is_tombstone(entry: pb.Entry) -> bool:
    if entry.data or not any(header.key == KEY_HEADER for header in entry.headers):
        return False
    last = entry.headers[-1]
    return last.key == NULL_HEADER and b"value" in last.value.split(b",")


class Entry:
    """An entry that was read."""

    # All but data is decoded on demand, because the work for each entry limits the speed of a replay.
    __slots__ = ("_message", "data")

    def __init__(self, message: pb.Entry) -> None:
        self._message = message
        self.data: bytes = message.data

    @property
    def lsn(self) -> int:
        return self._message.lsn

    @property
    def time(self) -> datetime:
        """When the entry was appended, in UTC."""
        return check.EPOCH + timedelta(microseconds=self._message.time_micros)

    @property
    def key(self) -> bytes | None:
        return next((header.value for header in self._message.headers if header.key == KEY_HEADER), None)

    @property
    def headers(self) -> list[tuple[str, bytes]]:
        """The headers in order, without the one that holds the key."""
        headers = [(h.key or h.binary_key.decode(errors="surrogateescape"), h.value) for h in self._message.headers]
        key = self.key
        if key is not None:
            headers.remove((KEY_HEADER, key))
        return headers

    @property
    def tombstone(self) -> bool:
        """Whether the entry deletes its key in a log that is compacted by key."""
        return is_tombstone(self._message)

    def __eq__(self, other: object) -> bool:
        return self.__getstate__() == other.__getstate__() if isinstance(other, Entry) else NotImplemented

    def __hash__(self) -> int:
        return hash((self.lsn, self.data))

    def __repr__(self) -> str:
        return f"Entry(lsn={self.lsn}, key={self.key!r}, headers={self.headers!r}, data={self.data!r})"

    def __getstate__(self) -> dict[str, Any]:
        state = {name: getattr(self, name) for kind in type(self).__mro__ for name in getattr(kind, "__slots__", ())}
        return state | {"_message": self._message.SerializeToString()}  # pickle cannot import the message's class

    def __setstate__(self, state: dict[str, Any]) -> None:
        for name, value in state.items():
            setattr(self, name, pb.Entry.FromString(value) if name == "_message" else value)


class PrefixEntry(Entry):
    """An entry with the name and the id of its log."""

    __slots__ = ("log", "log_id")

    def __init__(self, message: pb.Entry, log: str, log_id: int) -> None:
        self._message = message
        self.data = message.data
        self.log = log
        self.log_id = log_id

    def __repr__(self) -> str:
        return f"PrefixEntry(log={self.log!r}, {super().__repr__().removeprefix('Entry(')}"


class Job(PrefixEntry):
    """An entry that a subscription has delivered. Its attempt counts from 1."""

    __slots__ = ("attempt",)

    def __init__(self, message: pb.Entry, log: str, log_id: int, attempt: int) -> None:
        self._message = message
        self.data = message.data
        self.log = log
        self.log_id = log_id
        self.attempt = attempt

    def __repr__(self) -> str:
        return f"Job(attempt={self.attempt}, {super().__repr__().removeprefix('PrefixEntry(')}"


@dataclass(frozen=True)
class DeletedLog:
    """A log that no longer exists. Another log may have its name by now."""

    log: str
    log_id: int


@dataclass(frozen=True)
class PrefixTrim:
    """The entries from from_lsn to before to_lsn were trimmed before the reader got them. from_lsn is 0 if it is unknown."""

    log: str
    log_id: int
    from_lsn: int
    to_lsn: int


@dataclass(frozen=True, kw_only=True)
class PrefixPage:
    """A part of the read of a prefix. Apply it and store its position in one transaction. It may have no entries."""

    entries: list[PrefixEntry]
    position: str
    """A read from here returns exactly the entries after this page, except as its may_repeat says."""
    caught_up: bool
    """Set in one page. The reader then has all entries that were acknowledged when it began."""
    deleted_logs: list[DeletedLog]
    """The logs that were deleted, or have expired, with entries that the reader has not had."""
    trimmed: list[PrefixTrim]
    """The unread entries that were trimmed, where that does not cause a TrimmedError."""
    may_have_missed: bool
    """The position is too old for the node to tell whether unread entries were deleted or trimmed."""
    may_repeat: list[str]
    """The names of the logs whose entries in this page an earlier reader may have had."""
    missed_deletions: list[str]
    """With strict=False, the names of the logs in which compaction may have removed tombstones ahead of the reader."""
