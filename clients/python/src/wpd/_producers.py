"""The producers of writers that have no name.

A stream needs a named producer, and a log remembers only so many names. So a writer deletes its temporary name when it
closes, and those that crashed programs have left are deleted when the log has no room. The TypeScript library does the same.
"""

import contextlib
import re
import secrets
import time

from ._errors import NotFoundError
from ._generated import calls, pb
from ._nodes import Nodes, Retry

_PREFIX = "wpd-temp-"
_NAME = re.compile(rf"{_PREFIX}(\d+)-.+")
_IDLE_SECONDS = 600


def temporary_name() -> str:
    return f"{_PREFIX}{time.time_ns() // 1_000_000}-{secrets.token_hex(8)}"


async def delete(nodes: Nodes, log_id: int, name: str, timeout: float) -> None:
    retry = Retry(nodes, f"delete producer {name!r}")
    retry.timeout = min(timeout, nodes.timeout)
    with contextlib.suppress(NotFoundError):
        await retry.unary(calls.DELETE_PRODUCER, pb.DeleteProducerRequest(log_id=log_id, name=name))


async def delete_idle(nodes: Nodes, log_id: int) -> bool:
    """Deletes a few temporary producers that have long been idle, and reports whether there were any."""
    idle: list[str] = []
    request = pb.ListProducersRequest(log_id=log_id, after=_PREFIX)
    for producer in (await nodes.ask("list producers", calls.LIST_PRODUCERS, request)).producers:
        match = _NAME.fullmatch(producer.name)
        if match and max(int(match[1]) / 1e3, producer.time_micros / 1e6) < time.time() - _IDLE_SECONDS:
            idle.append(producer.name)
    for name in idle[:8]:  # each takes a write to the bucket
        await delete(nodes, log_id, name, nodes.timeout)
    return bool(idle)
