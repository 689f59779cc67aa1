"""What clients/check cannot reach through a driver: interrupts, loops that are left, and rare answers of a node."""

import asyncio
import concurrent.futures
import itertools
import os
import queue
import signal
import subprocess
import sys
import threading
import unittest
import unittest.mock
from datetime import timedelta

import grpc
from support import OPENED, PATIENCE, SOURCE, FakeNode, abort, calls, ending_of, page, pb, store

import wpd


class Base:
    def setUp(self):
        self.node = FakeNode(self)
        self.endings = queue.SimpleQueue()  # an event for each call that the node leaves waiting
        self.node.handlers[calls.READ_ENTRIES] = self.follow
        self.node.handlers[calls.APPEND_STREAM] = self.never_answer

    def hold(self, context):
        ended = ending_of(context)
        self.endings.put(ended)
        ended.wait(PATIENCE)

    def follow(self, requests, context):
        start = next(requests).value or 1
        yield page(*range(start, 3), next_lsn=3)
        self.hold(context)

    def never_answer(self, requests, context):
        next(requests)
        yield OPENED
        if next(requests, pb.AppendStreamRequest()).HasField("batch"):
            self.hold(context)

    def held_call(self):
        return self.endings.get(timeout=PATIENCE)


class BlockingTest(Base, unittest.TestCase):
    def open_log(self):
        self.client = wpd.connect(self.node.address)
        self.addCleanup(self.client.close)
        return self.client.open_log("log")

    def test_leaving_a_loop_ends_the_call(self):
        reader = self.open_log().read(follow=True)
        for _ in reader:
            ended = self.held_call()
            break
        self.assertTrue(ended.wait(PATIENCE))
        self.assertEqual(reader.position, wpd.Position(7, 2, 9))
        self.assertEqual(next(reader).lsn, 2)

    def test_close_ends_a_loop_in_another_thread(self):
        reader = self.open_log().read(3, follow=True)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            entries = pool.submit(list, reader)
            self.held_call()
            reader.close()
            self.assertEqual(entries.result(PATIENCE), [])

    def test_ctrl_c_ends_a_program(self):
        for body in "list(log.read(follow=True))", "log.writer().append(b'x')":
            program = f"""
import signal, wpd
signal.signal(signal.SIGINT, signal.default_int_handler)
with wpd.connect({self.node.address!r}) as client:
    log = client.open_log("log")
    {body}
"""
            environment = os.environ | {"PYTHONPATH": str(SOURCE)}
            with self.subTest(body), subprocess.Popen([sys.executable, "-c", program], env=environment, stderr=subprocess.PIPE) as child:
                try:
                    self.held_call()
                    child.send_signal(signal.SIGINT)
                    self.assertIn(b"KeyboardInterrupt", child.communicate(timeout=PATIENCE / 2)[1].splitlines())
                    self.assertEqual(child.returncode, -signal.SIGINT)
                finally:
                    child.kill()

    def test_a_receipt_outlasts_its_timeout(self):
        def answer_late(requests, context):
            next(requests)
            yield OPENED
            next(requests)
            timed_out.wait(PATIENCE)
            yield pb.AppendStreamResponse(appended=pb.StreamAppended(sequence=1, from_lsn=5))
            list(requests)

        timed_out = threading.Event()
        self.node.handlers[calls.APPEND_STREAM] = answer_late
        receipt = self.open_log().writer().submit(b"x")
        self.assertRaises(TimeoutError, receipt.result, 0)
        self.assertRaises(TimeoutError, receipt.result, timeout=0.01)
        timed_out.set()
        self.assertEqual([receipt.result(PATIENCE), receipt.result(0)], [5, 5])

    def test_stop_on_error_stops_at_an_entry_that_is_not_sent(self):
        log = self.open_log()
        failures = ("submit", bytes(2 << 20)), ("append", "text"), ("submit_batch", [])
        for (method, bad), options in itertools.product(failures, [{"stop_on_error": True}, {"producer": "import"}]):
            with self.subTest(method, **options), log.writer(**options) as writer:
                self.assertRaises((TypeError, ValueError), getattr(writer, method), bad)
                self.assertRaisesRegex(wpd.RefusedError, "has stopped", writer.submit, b"later")
                self.assertRaisesRegex(wpd.RefusedError, "has stopped", writer.wait_closed)

    def test_plaintext_at_a_tls_port_says_what_to_pass(self):
        text = "not authenticated: this port requires TLS, but the client connected without it"
        self.node.handlers[calls.HELLO] = lambda requests, context: context.abort(grpc.StatusCode.UNAUTHENTICATED, text)
        self.assertRaisesRegex(wpd.UnavailableError, "requires TLS.*pass tls=", wpd.connect, self.node.address)

    def test_a_loss_that_overtakes_responses_hides_no_entry(self):
        def read(requests, context):
            request = next(requests)
            yield page(next_lsn=request.value)
            if request.to_lsn != 3:
                abort(context, grpc.StatusCode.DATA_LOSS, "DATA_LOSS", from_=3, to=5)
            yield page(request.value, next_lsn=request.value + 1)

        self.node.handlers[calls.READ_ENTRIES] = read
        reader = self.open_log().read(1)
        self.assertEqual([entry.lsn for entry in itertools.islice(reader, 2)], [1, 2])
        with self.assertRaises(wpd.DataLossError) as caught:
            next(reader)
        self.assertEqual((caught.exception.from_lsn, caught.exception.to_lsn), (3, 5))

    def test_a_prefix_read_skips_what_comes_again(self):
        def response(position, *lsns):
            entries = [pb.Entry(lsn=lsn, data=b"x") for lsn in lsns]
            return pb.ReadPrefixResponse(position=position, logs=[pb.PrefixEntries(log="log", log_id=7, entries=entries)])

        def read(requests, context):
            start = next(requests).from_
            yield pb.ReadPrefixResponse(position="p0" if start == "earliest" else start)
            if start == "p1":
                yield response("p2", 2, 3)
                return
            yield response("p1", 1, 2)
            returned.wait(PATIENCE)
            context.abort(grpc.StatusCode.UNAVAILABLE, "the node stops")

        returned = threading.Event()
        self.node.handlers[calls.READ_PREFIX] = read
        self.open_log()
        reader = self.client.read_prefix("l")
        seen = []
        for entry in reader:
            seen.append((entry.lsn, reader.position))
            returned.set()
        self.assertEqual(seen, [(1, "p0"), (2, "p1"), (3, "p2")])

    def test_a_refusal_after_a_lost_answer_is_unknown(self):
        def append(requests, context):
            if self.node.paths.count(calls.APPEND_IF.path) == 1:
                context.abort(grpc.StatusCode.UNAVAILABLE, "the connection broke")
            abort(context, grpc.StatusCode.OUT_OF_RANGE, "TRIMMED")

        self.node.handlers[calls.APPEND_IF] = append
        log = self.open_log()
        self.assertRaises(wpd.UnknownOutcomeError, log.append_if, 1, [b"x"])
        self.assertRaises(wpd.TrimmedError, log.append_if, 1, [b"x"])

    @unittest.mock.patch("wpd._session._IDLE_SECONDS", 0)
    def test_append_gives_its_producer_back_when_it_is_idle(self):
        def store_until_closed(requests, context):
            if (yield from store(requests, context)):
                given_back.release()

        given_back = threading.Semaphore(0)
        self.node.handlers[calls.APPEND_STREAM] = store_until_closed
        log = self.open_log()
        for _ in range(2):
            self.assertEqual(log.append(b"x"), 1)
            self.assertTrue(given_back.acquire(timeout=PATIENCE))

    @unittest.mock.patch("wpd._session._IDLE_SECONDS", 2 * PATIENCE)
    @unittest.mock.patch("wpd._writer._SESSIONS_KEPT", 2)
    def test_appends_to_many_logs_keep_few_idle_streams(self):
        def store_until_closed(requests, context):
            if (yield from store(requests, context)):
                given_back.release()

        given_back = threading.Semaphore(0)
        ids = itertools.count(1)
        self.node.handlers[calls.APPEND_STREAM] = store_until_closed
        self.node.handlers[calls.GET_LOG] = lambda requests, context: [pb.GetLogResponse(log=pb.Log(id=next(ids)))]
        self.open_log()
        for _ in range(5):
            self.assertEqual(self.client.open_log("log").append(b"x"), 1)
        for _ in range(3):
            self.assertTrue(given_back.acquire(timeout=PATIENCE / 4))

    def test_a_forgotten_producer_is_replaced(self):
        def forget(requests, context):
            self.node.handlers[calls.APPEND_STREAM] = store
            yield from itertools.islice(store(requests, context), 2)
            next(requests)
            abort(context, grpc.StatusCode.NOT_FOUND, "UNKNOWN_PRODUCER", resume="new", last_sequence=0)

        self.node.handlers[calls.APPEND_STREAM] = forget
        writer = self.open_log().writer()
        self.assertEqual([writer.append(b"x") for _ in range(3)], [1, 1, 2])

    def test_exist_ok_works_at_an_older_node(self):
        self.node.handlers[calls.CREATE_LOG] = lambda requests, context: abort(context, grpc.StatusCode.ALREADY_EXISTS, "EXISTS")
        self.open_log()
        self.assertEqual(self.client.create_log("log", exist_ok=True).id, 7)
        self.assertRaises(wpd.ExistsError, self.client.create_log, "log")

    def test_an_older_node_ignores_nothing_silently(self):
        log = self.open_log()
        for call in [
            lambda: next(log.read(backward=True)),
            lambda: log.read(last=1),
            lambda: next(log.read(on_caught_up=print)),
            lambda: log.configure(ttl=timedelta(0)),
            lambda: self.client.create_log("log", ttl=timedelta(days=1)),
            lambda: self.client.append_if("log", 1, [b"x"], create=wpd.LogConfig(ttl=timedelta(days=1))),
            lambda: self.client.close_log("log"),
            lambda: log.writer(producer="p").confirm(),
        ]:
            with self.subTest(line=call.__code__.co_firstlineno):
                self.assertRaisesRegex(wpd.RefusedError, "upgrade the node", call)

    def test_configure_takes_the_config_of_info_and_refuses_another_value_of_encrypt(self):
        self.node.handlers |= {
            calls.HELLO: lambda requests, context: [pb.HelloResponse(knows_ttl=True)],
            calls.GET_LOG: lambda requests, context: [pb.GetLogResponse(log=pb.Log(id=7, config=pb.LogConfig(encrypt=True)))],
            calls.CONFIGURE_LOG: lambda requests, context: [pb.ConfigureLogResponse()],
        }
        log = self.open_log()
        log.configure(**vars(log.info().config))
        self.assertRaisesRegex(wpd.RefusedError, "encrypt", log.configure, encrypt=False)
        self.assertEqual(self.node.paths.count(calls.CONFIGURE_LOG.path), 1)

    def test_a_snapshot_source_is_read_in_the_callers_thread(self):
        def write(requests, context):
            sizes.extend(len(request.data) for request in requests)
            return [pb.WriteSnapshotResponse()]

        def source():
            for _ in range(3):
                self.assertIs(threading.current_thread(), threading.main_thread())
                yield bytes(100 << 10)

        sizes = []
        self.node.handlers[calls.WRITE_SNAPSHOT] = write
        self.open_log().save_snapshot(source(), 1)
        self.assertEqual(sizes, [0, 256 << 10, 44 << 10])


class AsyncioTest(Base, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.client = await wpd.aio.connect(self.node.address)
        self.addAsyncCleanup(self.client.close)
        self.log = await self.client.open_log("log")

    async def test_leaving_a_loop_ends_the_call(self):
        reader = self.log.read(follow=True)
        async for _ in reader:
            ended = await asyncio.to_thread(self.held_call)
            break
        self.assertTrue(await asyncio.to_thread(ended.wait, PATIENCE))

    async def test_followers_get_further_connections(self):
        def follow(requests, context):
            peers.append(context.peer())
            yield from self.follow(requests, context)

        peers = []
        node = FakeNode(self, threads=300)
        node.handlers[calls.READ_ENTRIES] = follow
        async with wpd.aio.connect(node.address) as client:
            log = await client.open_log("log")
            readers = [log.read(follow=True) for _ in range(300)]
            await asyncio.wait_for(asyncio.gather(*map(anext, readers)), PATIENCE)
        self.assertEqual(sorted(map(peers.count, set(peers))), [44, 128, 128])
        await self.client.open_log("log")  # grpc.aio must see the ends of those calls before this loop closes

    async def test_stop_on_error_stops_at_an_entry_that_is_not_sent(self):
        async with self.log.writer(stop_on_error=True) as writer:
            with self.assertRaises(ValueError):
                await writer.submit(bytes(2 << 20))
            for later in writer.submit(b"later"), writer.wait_closed():
                with self.assertRaisesRegex(wpd.RefusedError, "has stopped"):
                    await later

    @unittest.mock.patch("wpd._reader._LINGER_SECONDS", 0)
    async def test_a_cancelled_read_can_go_on(self):
        reader = self.log.read(follow=True)
        self.assertEqual([(await anext(reader)).lsn for _ in range(2)], [1, 2])
        waiting = asyncio.ensure_future(anext(reader))
        await asyncio.sleep(0)
        ended = await asyncio.to_thread(self.held_call)
        waiting.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await waiting
        self.assertTrue(await asyncio.to_thread(ended.wait, PATIENCE))
        self.node.handlers[calls.READ_ENTRIES] = lambda requests, context: [page(next(requests).value, next_lsn=4)]
        self.assertEqual([entry.lsn async for entry in reader], [3])

    async def test_closing_the_client_fails_a_read_without_cancelling_its_task(self):
        waiting = asyncio.ensure_future(anext(self.log.read(3, follow=True)))
        await asyncio.to_thread(self.held_call)
        await self.client.close()
        with self.assertRaises(wpd.RefusedError) as caught:
            await waiting
        self.assertEqual(caught.exception.reason, "CLOSED")

    async def test_a_cancelled_block_leaves_its_entries_unknown(self):
        async def write():
            async with self.log.writer() as writer:
                receipts.append(await writer.submit(b"x"))
                await writer.flush()

        receipts = []
        tasks = asyncio.all_tasks()
        writing = asyncio.create_task(write())
        await asyncio.to_thread(self.held_call)
        writing.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await writing
        with self.assertRaises(wpd.UnknownOutcomeError):
            await receipts[0]
        await asyncio.wait_for(asyncio.gather(*asyncio.all_tasks() - tasks, return_exceptions=True), PATIENCE)

    @unittest.mock.patch("wpd._queue.BATCH_BYTES", 1)  # each entry is a batch
    async def test_an_error_that_meets_a_write_keeps_its_reason(self):
        def fence(requests, context):
            next(requests)
            yield OPENED
            for sequence in [next(requests).batch.sequence for _ in range(answered)]:
                yield pb.AppendStreamResponse(appended=pb.StreamAppended(sequence=sequence, from_lsn=sequence))
            abort(context, grpc.StatusCode.ABORTED, "FENCED", last_sequence=answered)

        self.node.handlers[calls.APPEND_STREAM] = fence
        for answered in range(1, 31):
            async with self.log.writer(term=1) as writer:
                results = await asyncio.gather(*(writer.append(bytes(150 << 10)) for _ in range(64)), return_exceptions=True)
            self.assertEqual(results[:answered], list(range(1, answered + 1)))
            self.assertEqual({type(result) for result in results[answered:]}, {wpd.FencedError})
        self.assertEqual(self.node.paths.count(calls.APPEND_STREAM.path), 30, "a stream was resumed")
