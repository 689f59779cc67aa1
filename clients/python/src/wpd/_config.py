"""The settings of a log."""

from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Literal

from . import _checks as check
from ._errors import UnavailableError, outdated_node
from ._generated import calls, pb
from ._nodes import Nodes

Durability = Literal["bucket", "journal"]
_DURABILITIES: tuple[Durability, ...] = ("bucket", "journal")  # by their number in pb.Durability


@dataclass(frozen=True, kw_only=True)
class Compaction:
    """The settings of compaction by key. 0 stands for the default."""

    tombstone_age: timedelta = timedelta(0)
    min_lag: timedelta = timedelta(0)
    max_lag: timedelta = timedelta(0)
    dirty_ratio: float = 0


@dataclass(frozen=True, kw_only=True)
class LogConfig:
    """The settings of a log. 0 stands for no limit, or for the default."""

    retention_age: timedelta = timedelta(0)
    retention_bytes: int = 0
    max_entry_bytes: int = 0
    content_type: str = ""
    """The media type under which HTTP serves the log."""
    ttl: timedelta = timedelta(0)
    """The log is deleted after so long without an append or a read, in whole seconds."""
    compaction: bool | Compaction = False
    durability: Durability = "bucket"
    encrypt: bool = False


@dataclass(frozen=True)
class LogInfo:
    """A log has the LSNs from first_lsn to before tail_lsn."""

    name: str
    id: int
    first_lsn: int
    tail_lsn: int
    closed: bool = field(default=False, compare=False)
    config: LogConfig = field(default=LogConfig(), compare=False)


def apply_settings(message: Any, settings: dict[str, Any], kind: type = LogConfig) -> Any:
    """Sets a message's fields for the settings that are not None. It ignores names that kind lacks, so it can take locals()."""
    for name, default in vars(kind()).items():
        value = settings.get(name)
        if value is None:
            continue
        if name == "compaction":
            message.compaction.CopyFrom(pb.Compaction(enabled=bool(value)))
            if not isinstance(value, bool):
                apply_settings(message.compaction, vars(check.instance(name, value, Compaction)), Compaction)
        elif name == "durability":
            if value not in _DURABILITIES:
                raise ValueError(f'durability must be "bucket" or "journal", not {value!r}')
            message.durability = _DURABILITIES.index(value)
        elif name == "max_entry_bytes":
            message.entry_bytes_max = check.integer(name, value, low=0, high=8 << 20)
        elif isinstance(default, timedelta):
            setattr(message, f"{name}_micros", check.duration(name, value))
        else:
            setattr(message, name, value)  # protobuf checks the type and the range
    return message


async def require_ttl(nodes: Nodes, what: str) -> None:
    """A node of 0.8.0 would ignore the setting."""
    if not (await nodes.ask(what, calls.HELLO, pb.HelloRequest())).knows_ttl:
        raise outdated_node(f"{what} with a ttl")


def log_info(log: pb.Log, linearizable: bool) -> LogInfo:
    if linearizable and log.tail_unconfirmed:  # a node of 0.8.0 does not fail the call
        raise UnavailableError(f"the writer node of log {log.name!r} has not confirmed its tail; linearizable=False accepts an older one")
    stored = log.config.compaction
    compaction = Compaction(
        tombstone_age=timedelta(microseconds=stored.tombstone_age_micros),
        min_lag=timedelta(microseconds=stored.min_lag_micros),
        max_lag=timedelta(microseconds=stored.max_lag_micros),
        dirty_ratio=stored.dirty_ratio,
    )
    config = LogConfig(
        retention_age=timedelta(microseconds=log.config.retention_age_micros),
        retention_bytes=log.config.retention_bytes,
        max_entry_bytes=log.config.entry_bytes_max,
        content_type=log.config.content_type,
        ttl=timedelta(microseconds=log.ttl_micros),
        compaction=stored.enabled and compaction,
        durability=_DURABILITIES[log.config.durability],
        encrypt=log.config.encrypt,
    )
    return LogInfo(log.name, log.id, log.first_lsn, log.tail_lsn, log.closed, config)
