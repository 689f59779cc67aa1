"""A token's file or function may fail for a moment, hang, or be async."""

import asyncio
import contextvars
import pathlib
import tempfile
import threading
import unittest
import unittest.mock

import grpc
from support import PATIENCE, FakeNode, abort, calls, page, pb, store

import wpd


def token_of(context):
    return dict(context.invocation_metadata())["authorization"].removeprefix("Bearer ")


class TokenTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        def get_tail(requests, context):
            self.sent.append(token_of(context))
            return [pb.GetTailResponse()]

        self.sent = []
        self.node = FakeNode(self)
        self.node.handlers |= {calls.GET_TAIL: get_tail, calls.APPEND_STREAM: store}
        self.released = threading.Event()
        self.addCleanup(self.released.set)

    def open_log(self, **options):
        client = wpd.connect(self.node.address, **options)
        self.addCleanup(client.close)
        return client.open_log("log")

    async def open_aio_log(self, **options):
        asyncio.get_running_loop().set_debug(False)
        client = await wpd.aio.connect(self.node.address, **options)
        self.addAsyncCleanup(client.close)
        return await client.open_log("log")

    def hang(self):
        self.released.wait(PATIENCE)

    def test_the_last_token_of_a_file_outlasts_its_replacement(self):
        with tempfile.TemporaryDirectory() as directory:
            file = pathlib.Path(directory, "token")
            self.assertRaisesRegex(wpd.RefusedError, "No such file", self.open_log, token_file=file)
            file.write_text("first")
            log = self.open_log(token_file=file)
            for change in file.unlink, file.touch, lambda: file.write_text("second"):
                change()
                log.tail()
        self.assertEqual(self.sent, ["first", "first", "second"])

    def test_a_function_that_has_never_worked_fails_connect(self):
        self.assertRaisesRegex(wpd.RefusedError, "the vault", self.open_log, token=unittest.mock.Mock(side_effect=OSError("the vault")))

    def test_a_function_is_asked_again_after_a_failure_also_when_the_last_token_is_refused(self):
        def follow(requests, context):
            self.sent.append(token_of(context))
            if token_of(context) == "old":
                abort(context, grpc.StatusCode.UNAUTHENTICATED, "UNAUTHENTICATED")
            return [page(1, next_lsn=2)]

        self.node.handlers[calls.READ_ENTRIES] = follow
        token = unittest.mock.Mock(return_value="old")
        log = self.open_log(token=token)
        token.side_effect = [OSError(), "old", OSError(), "", "new", OSError(), "new"]
        self.assertEqual([entry.lsn for entry in log.read(follow=True)], [1])
        self.assertEqual(log.append(b"x"), 1)
        self.assertEqual(self.sent, ["old", "new"])

    async def test_a_function_that_hangs_or_keeps_failing_ends_calls_after_the_timeout(self):
        token = unittest.mock.Mock(return_value="secret")
        log = self.open_log(token=token)
        aio = await self.open_aio_log(token=token)
        log._core._nodes.timeout = 1
        aio._nodes.timeout = 1
        blocking = [lambda: log.trim(1), lambda: log.append(b"x"), lambda: next(log.read())]
        for token.side_effect, cause in (self.hang, "does not return"), (OSError("the vault"), "the vault"):
            waits = [*map(asyncio.to_thread, blocking), aio.trim(1), aio.append(b"x"), anext(aio.read())]
            for error in await asyncio.wait_for(asyncio.gather(*waits, return_exceptions=True), PATIENCE / 4):
                self.assertIsInstance(error, wpd.UnavailableError)
                self.assertIn(cause, str(error))

    async def test_close_ends_a_wait_for_a_token(self):
        def hang():
            asked.set()
            self.hang()

        asked = threading.Event()
        token = unittest.mock.Mock(return_value="secret")
        reader = self.open_log(token=token).read(follow=True)
        token.side_effect = hang
        entries = asyncio.ensure_future(asyncio.to_thread(list, reader))
        await asyncio.to_thread(asked.wait, PATIENCE)
        reader.close()
        self.assertEqual(await asyncio.wait_for(entries, PATIENCE / 4), [])

    async def test_an_async_function_is_awaited_or_refused(self):
        async def fetch():
            await asyncio.sleep(0)
            return user.get()

        user = contextvars.ContextVar("user")
        user.set("ann")
        for token in fetch, lambda: fetch():
            await (await self.open_aio_log(token=token)).tail()
            self.assertRaisesRegex(TypeError, "wpd.aio", self.open_log, token=token)
        self.open_log(token=user.get).tail()
        self.assertEqual(self.sent, ["ann"] * 3)
