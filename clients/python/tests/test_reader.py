"""What a read asks of its node, where it starts, and whose commit moves a cursor."""

import asyncio
import contextlib
import dataclasses
import itertools
import pickle
import threading
import unittest

import grpc
from support import PATIENCE, FakeNode, abort, calls, ending_of, page, pb

import wpd


def cleaned_page(lsn, **fields):
    """Returns the response with one entry of a part that is cleaned up to LSN 9, where the tombstone at 5 has expired."""
    response = page(lsn, next_lsn=lsn + 1)
    response.MergeFrom(pb.ReadEntriesResponse(cleaned=pb.CleanedPart(to_lsn=9, dropped_tombstone_lsn=5), **fields))
    return response


class Base:
    def setUp(self):
        self.node = FakeNode(self)
        self.requests = []

    def serve(self, method, respond):
        """Records the requests of a method, and answers each with the responses that respond returns for it."""

        def handler(requests, context):
            self.requests.append(next(requests))
            return respond(self.requests[-1], context)

        self.node.handlers[method] = handler


class BlockingBase(Base):
    def setUp(self):
        super().setUp()
        self.client = wpd.connect(self.node.address)
        self.addCleanup(self.client.close)
        self.log = self.client.open_log("log")


class CompleteReadTest(BlockingBase, unittest.TestCase):
    def test_a_read_is_linearizable_and_strict_by_default(self):
        self.serve(calls.READ_ENTRIES, lambda request, context: [page(next_lsn=1)])
        for options, level, strict in [
            ({}, pb.Level(linearizable=True, by_default=True), True),
            ({"follow": True}, pb.Level(), True),
            ({"linearizable": True}, pb.Level(linearizable=True), True),
            ({"linearizable": False, "strict": False}, pb.Level(allow_stale=True), False),
        ]:
            with self.subTest(**options):
                list(self.log.read(**options))
                request = self.requests[-1]
                self.assertEqual((request.level, request.HasField("strict"), request.strict), (level, True, strict))

    def test_a_read_resumes_with_the_last_history_and_so_does_its_position(self):
        def read(request, context):
            response = page(1, next_lsn=2) if len(self.requests) == 1 else page(next_lsn=2)
            response.history = "h6a1b2c3n2" if len(self.requests) == 1 else ""
            yield response
            if len(self.requests) == 1:
                context.abort(grpc.StatusCode.UNAVAILABLE, "the node stops")

        self.serve(calls.READ_ENTRIES, read)
        reader = self.log.read()
        list(reader)
        list(self.log.read(pickle.loads(pickle.dumps(reader.position))))
        self.assertEqual([request.level.history for request in self.requests], ["", "h6a1b2c3n2", "h6a1b2c3n2"])

    def test_an_unconfirmed_tail_is_an_error_by_default(self):
        row = pb.Log(name="log", id=7, tail_lsn=3, tail_unconfirmed=True)
        self.serve(calls.GET_LOG, lambda request, context: [pb.GetLogResponse(log=row)])
        self.serve(calls.LIST_LOGS, lambda request, context: [pb.ListLogsResponse(logs=[] if request.after else [row])])
        self.assertRaisesRegex(wpd.UnavailableError, "linearizable=False", self.log.info)
        self.assertRaisesRegex(wpd.UnavailableError, "linearizable=False", list, self.client.list_logs())
        self.assertEqual([self.log.info(linearizable=False)], list(self.client.list_logs(linearizable=False)))
        self.assertEqual([request.allow_stale for request in self.requests], [False, False, True, True, True])

    def test_a_refusal_after_the_last_entry_is_raised(self):
        def read(request, context):
            yield page(2, next_lsn=3)
            abort(context, grpc.StatusCode.FAILED_PRECONDITION, "REPLACED_VALUES")

        self.serve(calls.READ_ENTRIES, read)
        self.assertRaisesRegex(wpd.RefusedError, "REPLACED_VALUES", list, self.log.read(1, 3))

    def test_a_first_pass_resumes_with_its_tombstones_from(self):
        self.serve(calls.READ_ENTRIES, lambda request, context: [cleaned_page(request.value or 2, tombstones_from=9)])
        with self.log.read() as reader:
            next(reader)
        self.assertEqual(dataclasses.astuple(reader.position), (7, 3, 9))
        list(self.log.read(pickle.loads(pickle.dumps(reader.position))))
        self.assertEqual((self.requests[-1].value, self.requests[-1].tombstones_from), (3, 9))

    def test_missed_deletions_are_found_at_a_node_without_the_check(self):
        self.serve(calls.READ_ENTRIES, lambda request, context: [page(next_lsn=2), cleaned_page(2), cleaned_page(3)])
        self.assertEqual(len(list(self.log.read(2, strict=False))), 2)
        reader = self.log.read(2)
        self.assertRaisesRegex(wpd.RefusedError, "strict=False", next, reader)
        self.assertEqual(reader.position.next_lsn, 2)

    def test_a_resumed_read_has_the_rest_of_its_limit(self):
        def read(request, context):
            yield pb.ReadEntriesResponse(next_lsn=request.value or 9, backward=True)
            yield page((request.value or 9) - 1, next_lsn=(request.value or 9) - 1)
            ending_of(context).wait(PATIENCE)

        self.serve(calls.READ_ENTRIES, read)
        reader = self.log.read(backward=True, limit=2)
        lsns = [next(iter(reader)).lsn for _ in range(2)]  # each loop has its own call
        self.assertEqual((lsns, list(reader), reader.position.next_lsn), ([8, 7], [], 7))
        self.assertEqual([request.limit for request in self.requests], [2, 1])

    def test_a_prefix_read_fails_at_missed_deletions(self):
        self.serve(calls.READ_PREFIX, lambda request, context: [pb.ReadPrefixResponse(position="p0", missed_deletions=["table"])])
        self.assertRaisesRegex(wpd.RefusedError, "tombstones of log 'table'", list, self.client.read_prefix("t"))
        self.assertEqual(list(self.client.read_prefix("t", linearizable=False, strict=False)), [])
        self.assertEqual([(request.strict, request.allow_stale) for request in self.requests], [(True, False), (False, True)])

    def test_a_page_of_a_prefix_has_its_entries_position_and_notices(self):
        response = pb.ReadPrefixResponse(position="p1", caught_up=True, may_have_missed=True, may_repeat=["a"])
        response.deleted_logs.add(log="b", log_id=2)
        entries = [pb.Entry(lsn=1), pb.Entry(lsn=3, value_bytes=1), pb.Entry(lsn=4), pb.Entry(lsn=6, value_bytes=1)]
        response.logs.add(log="a", log_id=1, entries=entries)
        self.serve(calls.READ_PREFIX, lambda request, context: [response])

        def read_value(request, context):
            if request.lsn == 6:
                abort(context, grpc.StatusCode.OUT_OF_RANGE, "TRIMMED")
            return [pb.ReadValueResponse(data=b"v")]

        self.serve(calls.READ_VALUE, read_value)
        [got] = self.client.read_prefix("").pages()
        self.assertEqual([entry.lsn for entry in got.entries], [1, 3, 4])
        self.assertEqual((got.position, got.caught_up, got.may_have_missed, got.may_repeat), ("p1", True, True, ["a"]))
        self.assertEqual((got.deleted_logs, got.trimmed), ([wpd.DeletedLog("b", 2)], [wpd.PrefixTrim("a", 1, 6, 7)]))

        reader = self.client.read_prefix("")
        with self.assertLogs("wpd", "WARNING") as logs:
            self.assertEqual([entry.lsn for entry in reader], [1, 3, 4])
        self.assertRegex("".join(logs.output), "deleted with unread entries: b.*too old.*trimmed in: a")
        self.assertEqual(reader.position, "p1")

    def test_a_prefix_reader_goes_on_after_missing_entries(self):
        for kind, reason in ((wpd.TrimmedError, "TRIMMED"), (wpd.DataLossError, "DATA_LOSS")):

            def respond(request, context, reason=reason):
                if request.from_ == "p1":
                    abort(context, grpc.StatusCode.OUT_OF_RANGE, reason, resume="p2")
                return [pb.ReadPrefixResponse(position="p3")]

            self.serve(calls.READ_PREFIX, respond)
            reader = self.client.read_prefix("", "p1")
            with self.assertRaises(kind) as caught:
                list(reader.pages())
            self.assertEqual((caught.exception.resume, reader.position), ("p2", "p2"))
            self.assertEqual([got.position for got in reader.pages()], ["p3"])


class CursorTest(BlockingBase, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.epoch = 0
        self.serve(calls.READ_ENTRIES, lambda request, context: [page(1, 2, next_lsn=3)])
        self.serve(calls.OPEN_CURSOR, self.open_cursor)
        self.serve(calls.GET_CURSOR, self.get_cursor)
        self.serve(calls.COMMIT_CURSOR, self.commit_cursor)

    def open_cursor(self, request, context):
        self.epoch += 1
        return [pb.OpenCursorResponse(cursor=pb.Cursor(name=request.name, next_lsn=1, epoch=self.epoch, tombstones_from=9))]

    def get_cursor(self, request, context):
        if not self.epoch:
            abort(context, grpc.StatusCode.NOT_FOUND, "NOT_FOUND")
        return [pb.GetCursorResponse(cursor=pb.Cursor(epoch=self.epoch))]

    def commit_cursor(self, request, context):
        if request.epoch != self.epoch:
            abort(context, grpc.StatusCode.ABORTED, "FENCED")
        return [pb.CommitCursorResponse()]

    def test_only_the_newest_of_four_readers_commits(self):
        *fenced, newest = readers = [self.log.read(cursor="c") for _ in range(4)]
        for reader in readers:
            next(reader)
        self.assertEqual(self.requests[-1].tombstones_from, 9)
        for reader in fenced:
            self.assertRaises(wpd.FencedError, self.log.commit_cursor, "c", reader.position)
        self.assertRaisesRegex(wpd.FencedError, "pass the position", self.log.commit_cursor, "c", 2)
        self.log.commit_cursor("c", dataclasses.replace(newest.position, next_lsn=3))

    def test_readers_that_follow_each_other_may_commit_an_lsn(self):
        for _ in range(3):
            for entry in self.log.read(cursor="c"):
                self.log.commit_cursor("c", entry.lsn + 1)
                break
        self.assertEqual(self.requests[-1].epoch, 3)

    def test_a_commit_without_a_reader_only_creates_the_cursor(self):
        for _ in range(2):
            self.client.open_log("log").commit_cursor("c", 2)
        self.assertEqual(self.epoch, 1)


class AsyncioTest(Base, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.client = await wpd.aio.connect(self.node.address)
        self.addAsyncCleanup(self.client.close)
        self.log = await self.client.open_log("log")
        self.answering = threading.Event()
        self.addCleanup(self.answering.set)

    async def time_out(self, items):
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(items), 0.01)

    async def test_an_async_on_caught_up_is_awaited_and_outlasts_a_timeout(self):
        async def on_caught_up():
            started.set()
            await released.wait()
            events.append("caught up")

        started = asyncio.Event()
        released = asyncio.Event()
        events = []
        self.serve(calls.READ_ENTRIES, lambda request, context: [pb.ReadEntriesResponse(next_lsn=1, caught_up=True), page(1, next_lsn=2)])
        reader = self.log.read(on_caught_up=on_caught_up)
        while not started.is_set():
            await self.time_out(reader)
        released.set()
        events.append((await anext(reader)).lsn)
        self.assertEqual(events, ["caught up", 1])

        with wpd.connect(self.node.address) as client:
            log = client.open_log("log")
            self.assertRaisesRegex(TypeError, "wpd.aio", log.read, on_caught_up=on_caught_up)
            self.assertRaisesRegex(TypeError, "wpd.aio", list, log.read(on_caught_up=lambda: on_caught_up()))

    async def test_a_follower_outlasts_a_timeout(self):
        def follow(request, context):
            self.answering.wait(PATIENCE)
            yield page(request.value, next_lsn=request.value + 1)
            ending_of(context).wait(PATIENCE)

        self.serve(calls.READ_ENTRIES, follow)
        batches = self.log.read(1, follow=True).batches()
        entries = aiter(self.log.read(1, follow=True))
        await self.time_out(batches)
        await self.time_out(entries)
        self.answering.set()
        self.assertEqual([entry.lsn for entry in [*await anext(batches), await anext(entries)]], [1, 1])

    async def test_polls_that_are_shorter_than_a_round_trip_get_the_entry(self):
        def slowly(*responses):
            def respond(request, context):
                seen = polls
                with polled:
                    polled.wait_for(lambda: polls > seen + 2 or self.answering.is_set())
                return responses

            return respond

        async def poll(items):
            nonlocal polls
            for _ in range(1000):
                with contextlib.suppress(asyncio.TimeoutError):
                    return await asyncio.wait_for(anext(items), 0.005)
                with polled:
                    polls += 1
                    polled.notify_all()
            self.answering.set()
            with polled:
                polled.notify_all()
            self.fail("no poll has got an entry")

        polls = 0
        polled = threading.Condition()
        large = [pb.Entry(lsn=1, value_bytes=5)]
        self.serve(calls.OPEN_CURSOR, slowly(pb.OpenCursorResponse(cursor=pb.Cursor(name="c", next_lsn=1, epoch=1))))
        self.serve(calls.READ_ENTRIES, slowly(pb.ReadEntriesResponse(entries=large, next_lsn=2)))
        self.serve(calls.READ_PREFIX, slowly(pb.ReadPrefixResponse(position="p", logs=[pb.PrefixEntries(log="a", entries=large)])))
        self.serve(calls.READ_VALUE, slowly(pb.ReadValueResponse(data=b"large")))
        self.assertEqual((await poll(self.log.read(cursor="c"))).data, b"large")
        self.assertEqual((await poll(self.log.read().batches()))[0].data, b"large")
        self.assertEqual((await poll(self.client.read_prefix("a").pages())).entries[0].data, b"large")
        self.assertEqual(len(self.requests), 7, "a call was made again")

    async def test_a_listing_outlasts_a_timeout(self):
        def list_logs(request, context):
            if request.after:
                self.answering.wait(PATIENCE)
            names = [name for name in "ab" if name > request.after]
            return [pb.ListLogsResponse(logs=[pb.Log(name=name) for name in names[:1]])]

        self.serve(calls.LIST_LOGS, list_logs)
        logs = self.client.list_logs()
        self.assertEqual((await anext(logs)).name, "a")
        await self.time_out(logs)
        self.answering.set()
        self.assertEqual([info.name async for info in logs], ["b"])

    async def test_an_append_waits_for_an_earlier_read_from_the_tail(self):
        def follow(request, context):
            self.answering.wait(PATIENCE)
            yield page(next_lsn=5)
            ending_of(context).wait(PATIENCE)

        def append(requests, context):
            next(requests)
            yield pb.AppendStreamResponse(opened=pb.StreamOpened(resume="resume"))
            for request, lsn in zip(requests, itertools.count(5)):
                waited.append(self.answering.is_set())
                yield pb.AppendStreamResponse(appended=pb.StreamAppended(sequence=request.batch.sequence, from_lsn=lsn))

        def append_if(requests, context):
            waited.append(self.answering.is_set())
            return [pb.AppendIfResponse()]

        waited = []
        self.serve(calls.READ_ENTRIES, follow)
        self.node.handlers |= {calls.APPEND_STREAM: append, calls.APPEND_IF: append_if}
        writer = await self.log.writer(producer="p")
        reader = self.log.read("tail", follow=True)
        appends = asyncio.gather(writer.append(b"x"), self.log.append_if(6, [b"x"]))
        await self.time_out(reader.batches())
        await self.log.info()  # an append that did not wait would arrive meanwhile
        self.answering.set()
        await appends
        self.assertEqual((waited, reader.position.next_lsn, len(self.requests)), ([True, True], 5, 1))

    async def test_a_failed_start_at_the_tail_is_raised_by_the_loop(self):
        self.serve(calls.READ_ENTRIES, lambda request, context: abort(context, grpc.StatusCode.NOT_FOUND, "DELETED"))
        with self.assertRaises(wpd.DeletedError):
            await anext(self.log.read("tail"))
        self.assertEqual(len(self.requests), 1)
