"""Proxies, names that move, gevent, signal handlers and event loops. Every peer is a fake on the loopback."""

import asyncio
import importlib.util
import socket
import socketserver
import threading
import unittest
import unittest.mock

import grpc
from support import PATIENCE, FakeNode, calls, ending_of, page, pb, run_program, store

import wpd


class Resolver(socketserver.UDPServer):
    """A name server that has one IPv4 address for every name, or none."""

    def __init__(self, test, host):
        super().__init__(("127.0.0.1", 0), None)
        self.host = host
        self.misses = threading.Semaphore(0)
        threading.Thread(target=self.serve_forever, args=[0.01]).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def finish_request(self, request, peer):
        query, server = request
        question = query[12 : query.index(0, 12) + 5]
        host = self.host
        answer = b""
        if question.endswith(b"\0\1\0\1"):  # type A
            if host:
                answer = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(host)
            else:
                self.misses.release()
        server.sendto(query[:2] + b"\x81\x80\0\1\0" + bytes([bool(answer)]) + b"\0\0\0\0" + question + answer, peer)


class SurroundingsTest(unittest.TestCase):
    def setUp(self):
        self.node = FakeNode(self)
        self.node.handlers[calls.APPEND_STREAM] = store

    def run_program(self, body, **variables):
        result = run_program(self.node.address, body, **variables)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout.strip()

    def test_no_proxy_is_used(self):
        with socket.create_server(("127.0.0.1", 0)) as proxy:
            url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
            variables = {"grpc_proxy": url, "https_proxy": url, "http_proxy": url, "no_proxy": "", "no_grpc_proxy": ""}
            self.run_program("wpd.connect(address, token='secret', timeout=5).close()", **variables)
            proxy.setblocking(False)
            self.assertRaises(BlockingIOError, proxy.accept)

    def test_appends_follow_a_name_to_its_new_address(self):
        def dial(target, options):
            return real_dial(target.replace("dns:///", f"dns://127.0.0.1:{resolver.server_address[1]}/"), options)

        resolver = Resolver(self, "127.0.0.1")
        real_dial = grpc.insecure_channel
        port = self.node.address.rpartition(":")[2]
        with unittest.mock.patch("grpc.insecure_channel", dial), wpd.connect(f"node.test.:{port}", timeout=12) as client:
            writer = client.open_log("log").writer(producer="p")
            writer.append(b"before")
            resolver.host = None
            self.node.stop()
            receipt = writer.submit(b"after")
            for _ in range(6):  # gRPC's own pauses between these would add up to more than the timeout
                self.assertTrue(resolver.misses.acquire(timeout=12))
            FakeNode(self, address=f"127.0.0.2:{port}").handlers[calls.APPEND_STREAM] = store
            resolver.host = "127.0.0.2"
            self.assertEqual(receipt.result(), 2)

    @unittest.skipUnless(importlib.util.find_spec("gevent"), "it needs gevent")
    def test_greenlets_append_and_wait_side_by_side(self):
        def follow(requests, context):
            yield page(1, next_lsn=2)
            ending_of(context).wait(PATIENCE)

        def get_tail(requests, context):
            together.wait(PATIENCE / 4)
            return [pb.GetTailResponse(tail_lsn=1)]

        together = threading.Barrier(30)
        self.node = FakeNode(self, threads=40)
        self.node.handlers |= {calls.APPEND_STREAM: store, calls.READ_ENTRIES: follow, calls.GET_TAIL: get_tail}
        body = """
import gevent, gevent.monkey
gevent.monkey.patch_all()  # after the import of wpd, as with gunicorn's --preload
with wpd.connect(address, timeout=10) as client:
    log = client.open_log("log")
    reader = log.read(follow=True)
    follower = gevent.spawn(list, reader)
    writer = log.writer(producer="p")
    logs = [wpd.connect(address, timeout=10).open_log("log") for _ in range(30)]  # more connections than gevent has threads
    jobs = [gevent.spawn(lambda log: (log.tail(), writer.append(b"x"))[1], log) for log in logs]
    print(sorted(job.get() for job in jobs) == list(range(1, 31)))
    reader.close()
    follower.get()
"""
        self.assertEqual(self.run_program(body), "True")

    def test_a_signal_handler_that_interrupts_its_writer_does_not_hang(self):
        body = """
def handle(*_):
    try:
        writer.append(b"x")
    except RuntimeError as error:
        print("signal handler" in str(error))

signal.signal(signal.SIGUSR1, handle)
with wpd.connect(address) as client:
    writer = client.open_log("log").writer()
    with writer._queue._lock:  # as during a submit
        signal.raise_signal(signal.SIGUSR1)
    signal.raise_signal(signal.SIGUSR1)
    print(writer.append(b"x"))
"""
        self.assertEqual(self.run_program(body).split(), ["True", "2"])

    def test_ctrl_c_inside_grpc_spares_other_calls(self):
        self.node.handlers[calls.READ_ENTRIES] = lambda requests, context: [page(1, next_lsn=2)]
        body = """
import itertools, threading

def interrupt(frame, event, argument):
    global countdown
    if event == "call" and frame.f_code is threading.Condition.__exit__.__code__:  # where a signal's handler would run
        countdown -= 1
        if countdown == 0:
            raise KeyboardInterrupt

with wpd.connect(address) as client:
    log = client.open_log("log")
    writer = log.writer()
    for step in itertools.count(1):
        countdown = step
        sys.settrace(interrupt)
        try:
            with client.open_log("log").read(1) as reader:
                list(reader)
        except KeyboardInterrupt:
            pass
        sys.settrace(None)
        assert writer.append(b"x") == step
        if countdown > 0:
            break
print(step > 3)
"""
        self.assertEqual(self.run_program(body), "True")

    def test_a_call_works_in_a_handler_of_atexit(self):
        body = 'import atexit\nclient = wpd.connect(address)\natexit.register(lambda: print(client.open_log("log").id))'
        self.assertEqual(self.run_program(body), "7")

    def test_a_client_refuses_another_event_loop(self):
        async def use():
            for call in log.tail(), writer.append(b"x"):
                with self.assertRaisesRegex(RuntimeError, "event loop that has connected"):
                    await asyncio.wait_for(call, PATIENCE / 10)

        loop = asyncio.new_event_loop()
        self.addCleanup(loop.close)
        client = loop.run_until_complete(wpd.aio.connect(self.node.address))
        log = loop.run_until_complete(client.open_log("log"))
        writer = loop.run_until_complete(log.writer(producer="p", stop_on_error=False))
        asyncio.run(use())
        loop.run_until_complete(client.close())
