"""Programs that exit without closing their writers, and programs that fork."""

import itertools
import signal
import unittest

import grpc
from support import OPENED, PATIENCE, FakeNode, abort, calls, ending_of, page, pb, run_program

SUBMIT = """
writer = wpd.connect(address, timeout=timeout).open_log("log").writer()
for _ in range(1000):
    writer.submit(b"x")
"""

SUBMIT_AIO = """
async def main():
    client = await wpd.aio.connect(address)
    writer = await (await client.open_log("log")).writer()
    for _ in range(1000):
        await writer.submit(b"x")
"""

LOOPS = """
async def main():
    async with wpd.aio.connect(address) as client, (await client.open_log("log")).writer() as writer:
        await writer.append(b"x")

for _ in range(300):
    asyncio.run(main())
"""

CLEANUP = """
import atexit
atexit.register(lambda: print("the last handler", file=sys.stderr, flush=True))
file = open(1, "w", closefd=False)
file.write("buffered")
"""

FORK = """
with wpd.connect(address) as client:
    log = client.open_log("log")
    writer = log.writer()
    reader = log.read(follow=True)
    next(reader)
    receipt = writer.submit(b"x")
    if os.fork() == 0:
        signal.alarm(30)
        for call in lambda: wpd.connect(address), log.tail, writer.submit, log.append, writer.wait_closed, lambda: next(reader):
            try:
                call()
            except wpd.RefusedError as error:
                print("spawn" in str(error))
        sys.exit()
    print(os.wait()[1], receipt.result(), writer.append(b"x"))
"""

CHILD = """
import multiprocessing, threading

def submit():
    wpd.connect(address, timeout=timeout).open_log("log").writer().submit_batch([b"x"] * 3)

def submit_late():
    writer = wpd.connect(address).open_log("log").writer()
    threading.Thread(target=lambda: (threading.main_thread().join(), writer.submit_batch([b"x"] * 3))).start()

def exit_code(method, target):
    child = multiprocessing.get_context(method).Process(target=target)
    child.start()
    child.join()
    return child.exitcode

if __name__ == "__main__":
"""


class ProcessTest(unittest.TestCase):
    def setUp(self):
        self.node = FakeNode(self)
        self.node.handlers[calls.APPEND_STREAM] = self.store
        self.stored = 0

    def store(self, requests, context):
        next(requests)
        yield OPENED
        for request in itertools.takewhile(lambda request: request.HasField("batch"), requests):
            self.stored += len(request.batch.entries)
            yield pb.AppendStreamResponse(appended=pb.StreamAppended(sequence=request.batch.sequence, from_lsn=request.batch.sequence))

    def never_answer(self, requests, context):
        yield OPENED
        ending_of(context).wait(PATIENCE)

    def fence(self, requests, context):
        next(requests)
        yield OPENED
        next(requests)
        abort(context, grpc.StatusCode.ABORTED, "FENCED", last_sequence=0)

    def run_program(self, body, timeout=PATIENCE):
        return run_program(self.node.address, body, timeout)

    def test_the_exit_flushes_through_a_broken_stream(self):
        def break_once(requests, context):
            self.node.handlers[calls.APPEND_STREAM] = self.store
            next(requests)
            yield OPENED
            next(requests)
            abort(context, grpc.StatusCode.UNAVAILABLE, "", retry_micros=200_000)

        self.node.handlers[calls.APPEND_STREAM] = break_once
        result = self.run_program(SUBMIT)
        self.assertEqual((result.returncode, self.stored), (0, 1000))
        self.assertNotIn("not confirmed", result.stderr)
        self.assertEqual(self.node.paths.count(calls.APPEND_STREAM.path), 2)

    def test_the_exit_counts_unconfirmed_entries(self):
        self.node.handlers[calls.APPEND_STREAM] = self.never_answer
        for name, body, timeout, code in [
            ("timeout", SUBMIT, 2, 120),
            ("Ctrl-C", SUBMIT + "raise KeyboardInterrupt", PATIENCE, -signal.SIGINT),
            ("the loop ends", SUBMIT_AIO + "asyncio.run(main())", PATIENCE, 120),
            ("the loop stops", SUBMIT_AIO + "asyncio.new_event_loop().run_until_complete(main())", PATIENCE, 120),
            ("an exception", SUBMIT_AIO + "asyncio.run(main())\nraise ValueError", PATIENCE, 1),
        ]:
            with self.subTest(name):
                result = self.run_program(body, timeout)
                self.assertEqual(result.stderr.count("1000 of its entries were not confirmed"), 1, result.stderr)
                self.assertEqual(result.returncode, code, result.stderr)

    def test_a_closed_writer_leaves_nothing_to_the_next_event_loop(self):
        result = self.run_program(LOOPS)
        self.assertNotIn("Event loop is closed", result.stderr)
        self.assertEqual((result.returncode, self.stored), (0, 300))

    def test_a_refusal_fails_the_exit_and_skips_no_cleanup(self):
        self.node.handlers[calls.APPEND_STREAM] = self.fence
        result = self.run_program(CLEANUP + 'wpd.connect(address).open_log("log").writer().submit_batch([b"x"] * 3)')
        self.assertRegex(result.stderr, "3 of its entries were not confirmed.*FENCED.*\nthe last handler\n$")
        self.assertEqual((result.returncode, result.stdout), (120, "buffered"))

    def test_a_child_of_multiprocessing_fails_with_a_refused_entry(self):
        self.node.handlers[calls.APPEND_STREAM] = self.fence
        for method in "fork", "forkserver", "spawn":
            with self.subTest(method):
                result = self.run_program(CHILD + f"    print(exit_code({method!r}, submit))")
                self.assertEqual(result.stdout, "1\n", result.stderr)
                self.assertEqual(result.stderr.count("3 of its entries were not confirmed"), 1, result.stderr)

    def test_a_child_of_multiprocessing_stores_the_entries_of_its_last_thread(self):
        result = self.run_program(CHILD + "    print(exit_code('fork', submit_late))")
        self.assertEqual((result.stdout, self.stored), ("0\n", 3), result.stderr)

    def test_a_terminated_worker_of_a_pool_reports_its_entries(self):
        self.node.handlers[calls.APPEND_STREAM] = self.never_answer
        result = self.run_program(CHILD + "    with multiprocessing.get_context('fork').Pool(1) as pool: pool.apply(submit)")
        self.assertIn("3 of its entries were not confirmed", result.stderr)

    def test_a_fork_fails_at_once_and_spares_its_parent(self):
        def follow(requests, context):
            yield page(1, next_lsn=2)
            ending_of(context).wait(PATIENCE)

        self.node.handlers[calls.READ_ENTRIES] = follow
        result = self.run_program(FORK)
        self.assertEqual(result.stdout.split(), ["True"] * 6 + ["0", "1", "2"], result.stderr)
        self.assertEqual(self.node.paths.count(calls.APPEND_STREAM.path), 1, "the parent's stream broke")
