"""Lost leases, slow handlers and the ways to shut a worker down."""

import asyncio
import pickle
import threading
import time
import unittest
from datetime import timedelta
from unittest import mock

from support import PATIENCE, FakeNode, calls, ending_of, pb, run_program

import wpd
from wpd._leases import Leases

INTERRUPTED = """
import time

def handle(job):
    os.kill(os.getpid(), signal.SIGINT)
    time.sleep(0.5)
    print(job.lsn)

signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    wpd.connect(address).work("s", handle, log="log")
except KeyboardInterrupt:
    print("interrupted")
"""


class SubscriptionNode(FakeNode):
    """Has the deliveries for the first Pull, and leaves later ones waiting. Each is a receipt with its LSNs."""

    def __init__(self, test, late=False, **deliveries):
        super().__init__(test)
        self.answers = []
        self.pull_waits = threading.Event()
        self.answered_beside_pull = False
        self._waiting_pull = None
        self._answered = threading.Condition()
        self._late = late
        self._deliveries = [{"receipt": receipt, "entries": [{"lsn": lsn} for lsn in lsns]} for receipt, lsns in deliveries.items()]
        self.handlers |= {calls.PULL: self._pull, calls.ANSWER: self._answer}

    def _pull(self, requests, context):
        if next(requests).subscription.id:
            self._waiting_pull = context
            self.pull_waits.set()
            ending_of(context).wait(PATIENCE)
        return [pb.PullResponse(id=5, deliveries=self._deliveries)]

    def _answer(self, requests, context):
        answers = next(requests).answers
        with self._answered:
            self.answered_beside_pull |= self.pull_waits.is_set() and self._waiting_pull.is_active()
            self.answers += [(answer.receipt, answer.outcome, answer.next_lsn) for answer in answers]
            self._answered.notify_all()
        return [pb.AnswerResponse(late=range(len(answers)) if self._late else [])]

    def wait_for(self, *answer):
        with self._answered:
            assert self._answered.wait_for(lambda: answer in self.answers, PATIENCE), self.answers


class BlockingWorkerTest(unittest.TestCase):
    def test_entries_behind_a_slow_handler_are_given_back(self):
        def handle(job):
            node.wait_for("b", pb.OUTCOME_RELEASE, 0)
            time.sleep(0.1)  # the slot has begun a little after b's arrival

        node = SubscriptionNode(self, a=[1, 2], b=[3])
        with wpd.connect(node.address) as client:
            thread = threading.Thread(target=lambda: client.work("s", handle, log="log"))
            thread.start()
            node.wait_for("a", pb.OUTCOME_RELEASE, 2)
        thread.join(PATIENCE)
        self.assertFalse(thread.is_alive(), "closing the client ends the worker")

    def test_ctrl_c_waits_for_the_handler_and_its_answer(self):
        node = SubscriptionNode(self, a=[1])
        result = run_program(node.address, INTERRUPTED)
        self.assertEqual((result.stdout.split(), result.stderr), (["1", "interrupted"], ""))
        self.assertEqual(node.answers, [("a", pb.OUTCOME_DONE, 0)])

    def test_a_free_slot_pulls_even_if_the_busy_one_has_begun_late(self):
        def take_late(leases):
            time.sleep(0.3)
            return take(leases)

        def handle(job):
            pulled.append(node.pull_waits.wait(PATIENCE))
            stop.set()

        pulled = []
        stop = threading.Event()
        take = Leases.take
        node = SubscriptionNode(self, a=[1])
        with wpd.connect(node.address) as client, mock.patch.object(Leases, "take", take_late):
            client.work("s", handle, log="log", concurrency=2, lease=timedelta(hours=1), stop=stop)
        self.assertEqual(pulled, [True])

    def test_a_shutdown_gives_nothing_back_while_its_last_pull_could_get_it_again(self):
        def handle(job):
            assert node.pull_waits.wait(PATIENCE)
            stop.set()

        stop = threading.Event()
        node = SubscriptionNode(self, a=[1, 2])
        with wpd.connect(node.address) as client:
            client.work("s", handle, log="log", concurrency=2, lease=timedelta(hours=1), stop=stop)
        self.assertEqual((node.answers, node.answered_beside_pull), ([("a", pb.OUTCOME_RELEASE, 2)], False))

    def test_an_async_handler_is_refused_and_its_entry_is_not_done(self):
        node = SubscriptionNode(self, a=[1])
        with wpd.connect(node.address) as client:
            self.assertRaisesRegex(TypeError, "wpd.aio", client.work, "s", lambda job: asyncio.sleep(0), log="log")
        self.assertEqual(node.answers, [("a", pb.OUTCOME_RELEASE, 1)])

    def test_a_handler_cannot_close_its_client_but_can_exit(self):
        def handle(job):
            with self.assertRaisesRegex(RuntimeError, "stop"):
                client.close()
            raise SystemExit(3)

        node = SubscriptionNode(self, a=[1])
        with wpd.connect(node.address) as client:
            self.assertRaises(SystemExit, client.work, "s", handle, log="log")
        self.assertEqual(node.answers, [("a", pb.OUTCOME_RETRY, 1)])

    def test_wrong_options_send_nothing(self):
        node = FakeNode(self)
        with wpd.connect(node.address) as client:
            node.paths.clear()
            for options in {"log": None}, {"prefix": "l"}, {"order": "fifo"}, {"max_attempts": 3}, {"concurrency": 0}:
                self.assertRaises(ValueError, client.work, "s", print, **{"log": "log"} | options)
            for options in {"lease": 30}, {"stop": True}, {"start": None}:
                self.assertRaises(TypeError, client.work, "s", print, log="log", **options)
            self.assertRaisesRegex(TypeError, "yield", client.work, "s", lambda job: (yield), log="log")
        self.assertEqual(node.paths, [])

    def test_a_job_and_a_delay_can_pass_through_a_process_pool(self):
        job, retry = pickle.loads(pickle.dumps([wpd.Job(pb.Entry(data=b"x"), "log", 7, 2), wpd.RetryAfter(timedelta(1), "why")]))
        self.assertEqual((job.data, job.log, job.log_id, job.attempt), (b"x", "log", 7, 2))
        self.assertEqual((retry.delay, str(retry)), (timedelta(1), "why"))


class AsyncWorkerTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_lost_lease_cancels_only_its_handler(self):
        async def handle(job):
            handled.append(job.lsn)
            try:
                await asyncio.sleep(PATIENCE)
            except asyncio.CancelledError:
                stop.set()
                raise

        handled = []
        stop = asyncio.Event()
        node = SubscriptionNode(self, late=True, a=[1, 2])
        async with wpd.aio.connect(node.address) as client:
            await client.work("s", handle, log="log", lease=timedelta(seconds=1), stop=stop)
        self.assertEqual(handled, [1])
        self.assertEqual(node.answers, [("a", pb.OUTCOME_WORKING, 1), ("a", pb.OUTCOME_RETRY, 1)])

    async def test_a_cancellation_waits_for_the_handler_and_a_second_does_not(self):
        async def handle(job):
            for _ in range(cancellations):
                working.cancel()
                await asyncio.sleep(0.1)

        for cancellations, answers in (1, [("a", pb.OUTCOME_RELEASE, 2)]), (2, []):
            node = SubscriptionNode(self, a=[1, 2])
            async with wpd.aio.connect(node.address) as client:
                working = asyncio.create_task(client.work("s", handle, log="log"))
                await asyncio.wait([working])
            self.assertEqual((working.cancelled(), node.answers), (True, answers), f"after {cancellations}")
