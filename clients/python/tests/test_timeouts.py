"""A node that takes calls, answers pings, and is otherwise silent keeps no call waiting past the timeout."""

import asyncio
import concurrent.futures
import itertools
import time
import unittest

from support import OPENED, PATIENCE, FakeNode, calls, ending_of, page, pb, store

import wpd

TIMEOUT = 0.2


def silent_after(*responses):
    def handler(requests, context):
        yield from responses
        ending_of(context).wait(PATIENCE)

    return handler


class TimeoutTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.node = FakeNode(self, threads=40)
        self.client = wpd.connect(self.node.address)
        self.addCleanup(self.client.close)
        self.aio_client = await wpd.aio.connect(self.node.address)
        self.addAsyncCleanup(self.aio_client.close)
        self.log = self.client.open_log("log")
        self.aio_log = await self.aio_client.open_log("log")

    def shorten_timeouts(self, *writers):
        """Comes after the calls that must succeed, which a busy machine may delay."""
        self.client._core._nodes.timeout = TIMEOUT
        self.aio_client._nodes.timeout = TIMEOUT
        for writer in writers:
            writer._session._retry.timeout = TIMEOUT

    async def outcomes(self, blocking, awaitables):
        pool = concurrent.futures.ThreadPoolExecutor(len(blocking))
        self.addCleanup(pool.shutdown, wait=False)
        threads = [asyncio.wrap_future(pool.submit(call)) for call in blocking]
        results = await asyncio.wait_for(asyncio.gather(*threads, *awaitables, return_exceptions=True), PATIENCE / 4)
        return [type(result) for result in results]

    async def test_calls_that_change_nothing_end(self):
        self.node.handlers |= {
            calls.GET_TAIL: silent_after(),
            calls.APPEND_STREAM: silent_after(),
            calls.READ_ENTRIES: silent_after(page(next_lsn=1)),
            calls.READ_PREFIX: silent_after(),
            calls.READ_SNAPSHOT: silent_after(),
        }
        self.shorten_timeouts()
        log = self.log
        aio = self.aio_log
        blocking = [log.tail, log.writer, lambda: next(log.read()), lambda: next(self.client.read_prefix("a")), log.read_snapshot]
        awaitables = [aio.tail(), aio.writer(), anext(aio.read()), anext(self.aio_client.read_prefix("a")), aio.read_snapshot()]
        self.assertEqual(await self.outcomes(blocking, awaitables), [wpd.UnavailableError] * 10)

    async def test_a_linearizable_read_waits_for_as_long_as_its_node_answers_other_calls(self):
        def hello(requests, context):
            if next(greetings) >= 10:
                ending_of(context).wait(PATIENCE)
            return [pb.HelloResponse()]

        self.node.handlers |= {calls.HELLO: hello, calls.READ_ENTRIES: silent_after()}
        self.client._core._nodes.timeout = 2
        self.aio_client._nodes.timeout = 2
        greetings = itertools.count()
        outcomes = await self.outcomes([lambda: next(self.log.read(linearizable=True))], [anext(self.aio_log.read(linearizable=True))])
        self.assertEqual(outcomes, [wpd.UnavailableError] * 2)
        self.assertEqual(next(greetings), 12)
        self.assertEqual(self.node.paths.count(calls.READ_ENTRIES.path), 2)

    async def test_changes_end_with_an_unknown_outcome(self):
        self.node.handlers |= {calls.APPEND_STREAM: silent_after(OPENED), calls.WRITE_SNAPSHOT: silent_after()}
        writer = self.log.writer(producer="p")
        aio_writer = await self.aio_log.writer(producer="p")
        self.shorten_timeouts(writer._core, aio_writer)
        piece = bytes(1 << 20)
        blocking = [lambda: writer.append(b"x"), *(lambda s=s: self.log.save_snapshot(s, 1) for s in (b"x", itertools.repeat(piece)))]
        awaitables = [aio_writer.append(b"x"), *(self.aio_log.save_snapshot(s, 1) for s in (b"x", itertools.repeat(piece)))]
        self.assertEqual(await self.outcomes(blocking, awaitables), [wpd.UnknownOutcomeError] * 6)

    async def test_the_callers_own_pauses_do_not_count(self):
        def write(requests, context):
            list(requests)
            return [pb.WriteSnapshotResponse()]

        def source():
            yield b"x"
            time.sleep(2)

        self.node.handlers |= {calls.APPEND_STREAM: store, calls.WRITE_SNAPSHOT: write}
        self.node.handlers[calls.READ_ENTRIES] = silent_after(page(1, next_lsn=2), page(2, next_lsn=3))
        writer = self.log.writer(producer="p")
        reader = self.log.read()
        next(reader)
        self.shorten_timeouts()
        self.log.save_snapshot(source(), 1)
        self.assertEqual((writer.append(b"x"), next(reader).lsn), (1, 2))
        self.assertEqual(len(set(self.node.paths[4:])), len(self.node.paths[4:]), "a call was made again")
