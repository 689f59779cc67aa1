"""Appends to several logs at once."""

import secrets
from collections.abc import AsyncIterator

from ._errors import RefusedError
from ._generated import calls, pb
from ._nodes import Nodes, Retry

ENTRIES_MAX = 100_000
PARTS_MAX = 256

_UNARY_BYTES_MAX = 900_000
_PIECE_BYTES = 256 << 10


async def _pieces(request: pb.AppendAtomicRequest) -> AsyncIterator[pb.AppendAtomicStreamRequest]:
    entries = [entry for part in request.parts for entry in part.entries]
    headers = [header for entry in entries for header in entry.headers]
    content = sum(len(e.data) for e in entries) + sum(len(h.key.encode()) + len(h.binary_key) + len(h.value) for h in headers)
    parts = [pb.AtomicPart(log_id=part.log_id, if_tail=part.if_tail) for part in request.parts]
    outline = pb.AppendAtomicRequest(id=request.id, sequence=request.sequence, parts=parts)
    yield pb.AppendAtomicStreamRequest(head=pb.AtomicHead(request=outline, items=len(entries) + len(headers), content_bytes=content))
    for index, part in enumerate(request.parts):
        piece = pb.AppendAtomicStreamRequest(part=index)
        size = 0
        for entry in part.entries:
            data = entry.data
            size += piece.entries.add(data=data[:_PIECE_BYTES], headers=entry.headers).ByteSize() + 8
            if size >= _PIECE_BYTES:
                yield piece
                piece = pb.AppendAtomicStreamRequest(part=index)
                size = 0
            for offset in range(_PIECE_BYTES, len(data), _PIECE_BYTES):
                yield pb.AppendAtomicStreamRequest(part=index, more_data=data[offset : offset + _PIECE_BYTES])
        if size:
            yield piece


class AtomicAppender:
    """The cluster knows a repeat by its id and sequence. A new id costs a write and ids are limited, so they are used again."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._free: list[tuple[str, int]] = []  # ids that no call uses, with their next sequence

    async def append(self, request: pb.AppendAtomicRequest) -> pb.AppendAtomicResponse:
        if request.id:
            return await self._send(request)
        try:
            request.id, request.sequence = self._free.pop()
        except IndexError:
            request.id = f"wpd-atomic-{secrets.token_hex(16)}"
        following = (request.id, request.sequence + 1)
        try:
            response = await self._send(request)
        except RefusedError:
            self._free.append(following)
            raise
        self._free.append(following)
        return response

    async def _send(self, request: pb.AppendAtomicRequest) -> pb.AppendAtomicResponse:
        retry = Retry(self._nodes, "append atomically", changes=True, final=["TAIL"])
        if request.ByteSize() <= _UNARY_BYTES_MAX:
            return await retry.unary(calls.APPEND_ATOMIC, request)
        return (await retry.repeat(lambda: retry.upload(calls.APPEND_ATOMIC_STREAM, _pieces(request)))).appended
