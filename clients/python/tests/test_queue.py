import asyncio
import unittest

from support import pb

import wpd
from wpd._encoding import BATCH_BYTES_MAX, encode_entry
from wpd._errors import Failure, refusal
from wpd._queue import BATCH_BYTES, ENTRY_OVERHEAD, Queue
from wpd._runtime import Asyncio


def fence(**details):
    return Failure("ABORTED", "fenced", "FENCED", pb.Error(**details))


class QueueTest(unittest.IsolatedAsyncioTestCase):
    def start(self, cost_max=1 << 20):
        self.queue = Queue(Asyncio(), cost_max)
        self.attach(0, resumed=False)

    def attach(self, last_sequence, resumed=True):
        self.sender = Asyncio.event()
        self.queue.detach()
        self.queue.attach(self.sender, last_sequence, resumed=resumed)

    async def add(self, data):
        entry = encode_entry(data, None, ())
        return self.queue.offer(entry) or await self.queue.add([entry], atomic=False)

    def sent(self):
        batches = [pb.AppendStreamRequest.FromString(request).batch for request in iter(lambda: self.queue.take(self.sender), None)]
        return [(batch.sequence, b"".join(entry.data for entry in batch.entries)) for batch in batches]

    async def send(self, *batches):
        """Adds each letter as an entry, and sends each argument as one batch."""
        places = []
        for letters in batches:
            places += [await self.add(bytes([letter])) for letter in letters]
            self.sent()
        return places

    async def verdicts(self, places):
        results = await asyncio.gather(*(batch.lsn_at(index) for batch, index in places), return_exceptions=True)
        return [result if isinstance(result, int) else getattr(result, "reason", type(result).__name__) for result in results]

    async def test_a_new_stream_gets_the_same_batches(self):
        self.start()
        await self.send(b"ab", b"c")
        await self.add(b"d")
        self.attach(2)
        self.assertEqual(self.sent(), [(1, b"ab"), (3, b"c"), (4, b"d")])

    async def test_a_full_batch_fits_into_a_request(self):
        largest = BATCH_BYTES_MAX - 9
        cases = [(size, ()) for size in (BATCH_BYTES // 1000 - ENTRY_OVERHEAD, 1000, 100_000, BATCH_BYTES // 2 - ENTRY_OVERHEAD, largest)]
        for size, headers in [*cases, (0, [("", b"")] * 500), (900, {"name": bytes(200)}), (largest - 16, {"a": b"b"})]:
            self.start(cost_max=4 << 20)
            self.attach(2**63, resumed=False)  # the longest sequences
            entry = encode_entry(bytes(size), None, headers)
            for _ in range((2 << 20) // len(entry)):
                await self.queue.add([entry], atomic=False)
            self.assertTrue(800 << 10 < len(self.queue.take(self.sender)) <= 1 << 20, size)

    async def test_at_most_64_batches_are_unanswered(self):
        self.start()
        await self.send(*[b"a"] * 64, b"b", b"c")
        self.queue.answer(1, 1)
        self.assertEqual(self.sent(), [(65, b"bc")])

    async def test_a_refusal_fails_only_the_bad_entry(self):
        self.start()
        places = await self.send(b"a", b"bX", b"c")
        self.queue.refuse(1, refusal("LIMIT", ""), stop=False)
        self.attach(1)
        self.assertEqual(self.sent(), [(1, b"a")], "the stored batch goes first, and alone")
        self.queue.answer(1, 10)
        self.assertEqual(self.sent(), [(2, b"b"), (3, b"X"), (4, b"c")])
        self.queue.answer(2, 20)
        self.queue.refuse(2, refusal("LIMIT", ""), stop=False)
        self.attach(2)
        self.assertEqual(self.sent(), [(3, b"c")])
        self.queue.answer(3, 30)
        self.assertEqual(await self.verdicts(places), [10, 20, "LIMIT", 30])
        await self.queue.flush()  # the error was reported

    async def test_stop_waits_for_the_lsns_of_earlier_batches(self):
        self.start()
        places = await self.send(b"a", b"X", b"b")
        self.queue.refuse(1, refusal("LIMIT", ""), stop=True)
        self.assertIsNone(self.queue.stopped)
        flush = asyncio.create_task(self.queue.flush())
        self.attach(1)
        self.assertEqual(self.sent(), [(1, b"a")])
        self.queue.answer(1, 5)
        with self.assertRaises(wpd.RefusedError) as caught:
            await flush
        self.assertEqual(caught.exception.reason, "LIMIT")
        self.assertEqual(await self.verdicts(places), [5, "LIMIT", "STOPPED"])

    async def test_a_fence_refuses_only_what_no_earlier_stream_has_got(self):
        self.start()
        places = await self.send(b"a", b"b")
        self.attach(0)
        places += await self.send(b"c")
        failure = fence(last_sequence=1)
        self.queue.end(failure.to_error("append"), failure)
        self.assertEqual(await self.verdicts(places), ["UnknownOutcomeError", "UnknownOutcomeError", "FENCED"])
        self.assertIn("is stored", str(places[0][0].error))

    async def test_a_fence_without_a_sequence_refuses_only_unsent_entries(self):
        self.start()
        places = [*await self.send(b"a"), await self.add(b"b")]
        self.queue.end(fence().to_error("append"), fence())
        self.assertEqual(await self.verdicts(places), ["UnknownOutcomeError", "FENCED"])

    async def test_a_new_producer_gets_only_what_no_earlier_stream_has_got(self):
        for stop, sent, verdict in (False, [(1, b"b")], 9), (True, [], "STOPPED"):
            self.start()
            places = await self.send(b"a")
            self.attach(0)
            places += await self.send(b"b")
            self.queue.renumber(0, refusal("UNKNOWN_PRODUCER", ""), stop=stop)
            self.attach(0)
            self.assertEqual(self.sent(), sent)
            if sent:
                self.queue.answer(1, 9)
            self.assertEqual(await self.verdicts(places), ["UnknownOutcomeError", verdict])

    async def test_a_full_buffer_keeps_the_order_of_calls(self):
        self.start(cost_max=1000)
        await self.add(b"a" * 500)
        large, cancelled, small = (asyncio.create_task(self.add(data)) for data in (b"b" * 500, b"c", b"d"))
        await asyncio.sleep(0)
        self.assertEqual(self.sent(), [(1, b"a" * 500)])
        cancelled.cancel()
        self.queue.answer(1, 1)
        await asyncio.gather(large, small)
        self.assertEqual(self.sent(), [(2, b"b" * 500 + b"d")])
