"""What a reader holds of a distant node's answers."""

import contextlib
import queue
import socket
import threading
import time
import unittest

from support import FakeNode, calls, pb

import wpd

DELAY = 0.025  # seconds, in each direction


def pass_late(source, target):
    """Passes bytes with a delay, and with no limit on how many are under way."""
    chunks = queue.SimpleQueue()

    def deliver():
        with contextlib.suppress(OSError):  # the other side has closed
            for due, chunk in iter(chunks.get, None):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(chunk)

    threading.Thread(target=deliver, daemon=True).start()
    with contextlib.suppress(OSError):
        while chunk := source.recv(1 << 20):
            chunks.put((time.monotonic() + DELAY, chunk))
    chunks.put(None)


class FlowControlTest(unittest.TestCase):
    def far_away(self, address):
        """Returns an address for one slow connection to a node."""
        listener = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(listener.close)

        def serve():
            with listener.accept()[0] as client, socket.create_connection(address.split(":")) as node:
                threading.Thread(target=pass_late, args=[node, client], daemon=True).start()
                pass_late(client, node)

        threading.Thread(target=serve, daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"

    def test_a_reader_that_stalls_after_a_fast_start_holds_little(self):
        sent = []

        def send_megabytes(requests, context):
            for lsn in range(1, 200):
                sent.append(lsn)
                yield pb.ReadEntriesResponse(entries=[pb.Entry(lsn=lsn, data=bytes(1 << 20))], next_lsn=lsn + 1, incarnation=9)

        node = FakeNode(self)
        node.handlers[calls.READ_ENTRIES] = send_megabytes
        with wpd.connect(self.far_away(node.address)) as client, client.open_log("log").read() as reader:
            for _ in range(60):
                taken = next(reader).lsn
            time.sleep(1)  # on a busy machine this may be too short, which can hide a fault but never fails the test
            self.assertLess(sent[-1] - taken, 16)
