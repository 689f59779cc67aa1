"""What a program does with gRPC's stubs alone, in both forms."""

import asyncio
import functools
import queue
import time

import grpc

from wpd._generated import calls, pb

BATCH_ENTRIES = 250
UNANSWERED_MAX = 64


def stub(kind, method):
    return kind(method.path, method.request.SerializeToString, method.response.FromString)


def opening(log_id: int) -> pb.AppendStreamRequest:
    return pb.AppendStreamRequest(open=pb.StreamOpen(log_id=log_id, producer="bare"))


@functools.cache
def batches(data: bytes, count: int, size: int) -> list[pb.AppendStreamRequest]:
    """Returns ready-made requests for a new producer."""
    entries = [pb.Entry(data=data)] * size
    return [pb.AppendStreamRequest(batch=pb.StreamBatch(sequence=first + 1, entries=entries)) for first in range(0, count, size)]


def append(address: str, log_id: int, requests: list[pb.AppendStreamRequest], window: int) -> list[float]:
    """Keeps so many requests unanswered. It returns the time of the start, and that of each answer."""
    outbox: queue.SimpleQueue[pb.AppendStreamRequest | None] = queue.SimpleQueue()
    with grpc.insecure_channel(address) as channel:
        outbox.put(opening(log_id))
        answers = stub(channel.stream_stream, calls.APPEND_STREAM)(iter(outbox.get, None))
        next(answers)
        times = [time.perf_counter()]
        for request in requests[:window]:
            outbox.put(request)
        for following in range(window, len(requests) + window):
            next(answers)
            times.append(time.perf_counter())
            if following < len(requests):
                outbox.put(requests[following])
        outbox.put(None)
        list(answers)
    return times


async def append_aio(address: str, log_id: int, requests: list[pb.AppendStreamRequest], window: int) -> list[float]:
    async with grpc.aio.insecure_channel(address) as channel:
        call = stub(channel.stream_stream, calls.APPEND_STREAM)()
        await call.write(opening(log_id))
        await call.read()
        room = asyncio.Semaphore(window)

        async def send() -> None:
            for request in requests:
                await room.acquire()
                await call.write(request)
            await call.done_writing()

        times = [time.perf_counter()]
        sender = asyncio.create_task(send())
        while await call.read() is not grpc.aio.EOF:
            times.append(time.perf_counter())
            room.release()
        await sender
    return times


def replay(address: str, log_id: int) -> tuple[int, float]:
    """Returns the bytes of all entries, and the seconds."""
    with grpc.insecure_channel(address) as channel:
        stub(channel.unary_unary, calls.HELLO)(pb.HelloRequest())
        start = time.perf_counter()
        size = 0
        for response in stub(channel.unary_stream, calls.READ_ENTRIES)(pb.ReadEntriesRequest(log_id=log_id)):
            for entry in response.entries:
                size += len(entry.data)
        return size, time.perf_counter() - start


async def replay_aio(address: str, log_id: int) -> tuple[int, float]:
    async with grpc.aio.insecure_channel(address) as channel:
        await stub(channel.unary_unary, calls.HELLO)(pb.HelloRequest())
        start = time.perf_counter()
        size = 0
        async for response in stub(channel.unary_stream, calls.READ_ENTRIES)(pb.ReadEntriesRequest(log_id=log_id)):
            for entry in response.entries:
                size += len(entry.data)
        return size, time.perf_counter() - start
