"""Measures both forms of the library against bare stubs, with entries of 1 KiB, at a node that it starts.

Each figure is the median ratio of pairs of runs, whose order alternates. CPU is that ratio for the time that this process
has computed, which a busy machine disturbs less. The memory figures need Linux.
"""

import argparse
import asyncio
import concurrent.futures
import contextlib
import itertools
import multiprocessing
import operator
import os
import pathlib
import signal
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator

import bare

import wpd

DATA = os.urandom(1024)
WAIT_SECONDS = 3  # of the outage, and of the slow reader


def submit(log: wpd.Log, count: int, size: int) -> float:
    batch = [DATA] * size
    with log.writer() as writer:
        start = time.perf_counter()
        if size == 1:
            for _ in range(count):
                writer.submit(DATA)
        else:
            for _ in range(count // size):
                writer.submit_batch(batch)
        writer.flush()
        return time.perf_counter() - start


async def submit_aio(log: wpd.aio.Log, count: int, size: int) -> float:
    batch = [DATA] * size
    async with log.writer() as writer:
        start = time.perf_counter()
        if size == 1:
            for _ in range(count):
                await writer.submit(DATA)
        else:
            for _ in range(count // size):
                await writer.submit_batch(batch)
        await writer.flush()
        return time.perf_counter() - start


def append(log: wpd.Log, count: int) -> list[float]:
    with log.writer() as writer:
        times = [time.perf_counter()]
        for _ in range(count):
            writer.append(DATA)
            times.append(time.perf_counter())
        return times


async def append_aio(log: wpd.aio.Log, count: int) -> list[float]:
    async with log.writer() as writer:
        times = [time.perf_counter()]
        for _ in range(count):
            await writer.append(DATA)
            times.append(time.perf_counter())
        return times


def replay(log: wpd.Log) -> tuple[int, float]:
    start = time.perf_counter()
    size = 0
    for entry in log.read():
        size += len(entry.data)
    return size, time.perf_counter() - start


async def replay_aio(log: wpd.aio.Log) -> tuple[int, float]:
    start = time.perf_counter()
    size = 0
    async for entry in log.read():
        size += len(entry.data)
    return size, time.perf_counter() - start


class Form:
    """Runs the workloads in one form. Each method returns a rate in MB/s, or a median latency in ms."""

    def __init__(self, address: str, client: wpd.Client, aio: bool) -> None:
        self.address = address
        self.client = client
        self.aio = aio

    @contextlib.contextmanager
    def new_log(self, count: int) -> Iterator[wpd.Log]:
        log = self.client.create_log("bench")
        yield log
        if log.tail() != count + 1:
            raise RuntimeError(f"the log has {log.tail() - 1} entries, not {count}")
        self.client.delete_log(log.name)

    def library(self, blocking, aio, name: str, *arguments):
        async def run():
            async with wpd.aio.connect(self.address) as client:
                return await aio(await client.open_log(name), *arguments)

        if self.aio:
            return asyncio.run(run())
        with wpd.connect(self.address) as client:
            return blocking(client.open_log(name), *arguments)

    def stubs(self, blocking, aio, *arguments):
        return asyncio.run(aio(self.address, *arguments)) if self.aio else blocking(self.address, *arguments)

    def pipelined(self, library: bool, count: int, size: int) -> float:
        with self.new_log(count) as log:
            if library:
                seconds = self.library(submit, submit_aio, log.name, count, size)
            else:
                times = self.stubs(bare.append, bare.append_aio, log.id, bare.batches(DATA, count, bare.BATCH_ENTRIES), bare.UNANSWERED_MAX)
                seconds = times[-1] - times[0]
        return count * len(DATA) / seconds / 1e6

    def single(self, library: bool, count: int) -> float:
        with self.new_log(count) as log:
            if library:
                times = self.library(append, append_aio, log.name, count)
            else:
                times = self.stubs(bare.append, bare.append_aio, log.id, bare.batches(DATA, count, 1), 1)
        return statistics.median(after - before for before, after in itertools.pairwise(times)) * 1e3

    def replay(self, library: bool, log: wpd.Log, count: int) -> float:
        size, seconds = self.library(replay, replay_aio, log.name) if library else self.stubs(bare.replay, bare.replay_aio, log.id)
        if size != count * len(DATA):
            raise RuntimeError(f"the replay has {size} bytes, not {count * len(DATA)}")
        return size / seconds / 1e6


def compare(title: str, unit: str, pairs: int, measure: Callable[..., float], *arguments: object) -> None:
    results: dict[bool, list[float]] = {True: [], False: []}
    cpu: dict[bool, list[float]] = {True: [], False: []}
    for pair in range(pairs):
        for library in (True, False) if pair % 2 else (False, True):
            start = time.process_time()
            results[library].append(measure(library, *arguments))
            cpu[library].append(time.process_time() - start)
    ratios = sorted(map(operator.truediv, results[True], results[False]))
    cpu_ratio = statistics.median(map(operator.truediv, cpu[True], cpu[False]))
    medians = f"library {statistics.median(results[True]):.2f} {unit}, stubs {statistics.median(results[False]):.2f} {unit}"
    print(f"{title:34} {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f}); {medians}; CPU {cpu_ratio:.2f}", flush=True)


def resident_mib() -> float:
    return int(pathlib.Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


async def outage_growth(address: str, node: int) -> float:
    """Submits as fast as it may while the node is frozen. Both forms have the same buffer."""
    async with wpd.aio.connect(address) as client, (await client.create_log("outage")).writer() as writer:

        async def flood() -> None:
            while True:
                await writer.submit(os.urandom(len(DATA)))  # the buffer copies nothing, so equal entries would share their bytes

        before = resident_mib()
        os.kill(node, signal.SIGSTOP)
        try:
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(flood(), WAIT_SECONDS)
            return resident_mib() - before
        finally:
            os.kill(node, signal.SIGCONT)


async def slow_reader_growth(address: str, name: str) -> float:
    async with wpd.aio.connect(address) as client:
        before = resident_mib()
        async with (await client.open_log(name)).read() as reader:
            for _ in range(100 * WAIT_SECONDS):
                await anext(reader)
                await asyncio.sleep(0.01)
            return resident_mib() - before


def run_async(work, *arguments) -> float:
    return asyncio.run(work(*arguments))


def in_new_process(work, *arguments) -> float:
    """Memory that an earlier run has freed would hide the growth."""
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(run_async, work, *arguments).result()


@contextlib.contextmanager
def start_node(binary: str) -> Iterator[tuple[str, int]]:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    command = [binary, "dev", "--listen", address, "--http-listen", "none", "--kafka-listen", "none"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as node:
        try:
            yield address, node.pid
        finally:
            node.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wpd", help="the server's binary")
    parser.add_argument("--pairs", type=int, default=7)
    parser.add_argument("--batches", type=int, default=800, help=f"of {bare.BATCH_ENTRIES} entries, for a pipelined run and a replay")
    parser.add_argument("--singles", type=int, default=200, help="appends of a run that makes one at a time")
    parser.add_argument("--only", default="", help="run only the comparisons whose title contains this text")
    flags = parser.parse_args()
    count = flags.batches * bare.BATCH_ENTRIES
    with start_node(flags.wpd) as (address, node), wpd.connect(address) as client:
        stored = client.create_log("replay")
        submit(stored, count, bare.BATCH_ENTRIES)
        for name, aio in ("blocking", False), ("asyncio", True):
            form = Form(address, client, aio)
            for title, unit, *workload in [
                (f"{name}: submit", "MB/s", form.pipelined, count, 1),
                (f"{name}: submit_batch", "MB/s", form.pipelined, count, bare.BATCH_ENTRIES),
                (f"{name}: replay", "MB/s", form.replay, stored, count),
                (f"{name}: one at a time, p50", "ms", form.single, flags.singles),
            ]:
                if flags.only in title:
                    compare(title, unit, flags.pairs, *workload)
        if flags.only:
            return
        print(f"a slow reader of {count >> 10} MiB grows by {in_new_process(slow_reader_growth, address, stored.name):.0f} MiB")
        print(f"a writer in an outage grows by {in_new_process(outage_growth, address, node):.0f} MiB")


if __name__ == "__main__":
    main()
