"""Puts the library's source on the path, and has a fake node on the loopback."""

import concurrent.futures
import os
import pathlib
import subprocess
import sys
import tempfile
import threading

import grpc

SOURCE = pathlib.Path(__file__).resolve().parent.parent / "src"
sys.path.insert(0, str(SOURCE))

from wpd._generated import calls, pb  # noqa: E402

PATIENCE = 60  # seconds; only a failing test waits so long
OPENED = pb.AppendStreamResponse(opened=pb.StreamOpened(log_id=7, resume="resume"))


def abort(context, code, reason, **details):
    context.set_trailing_metadata([("wpd-reason", reason), ("wpd-error-bin", pb.Error(**details).SerializeToString())])
    context.abort(code, f"the fake node says {reason}")


def page(*lsns, next_lsn):
    return pb.ReadEntriesResponse(entries=[pb.Entry(lsn=lsn, data=b"x") for lsn in lsns], next_lsn=next_lsn, incarnation=9)


def ending_of(context):
    """Returns an event that is set when the call ends."""
    ended = threading.Event()
    if not context.add_callback(ended.set):
        ended.set()
    return ended


def store(requests, context):
    """Serves AppendStream. Each entry's LSN is its sequence. It returns True if the client has given its producer back."""
    next(requests)
    yield OPENED
    for request in requests:
        if request.HasField("finish"):
            return True
        yield pb.AppendStreamResponse(appended=pb.StreamAppended(sequence=request.batch.sequence, from_lsn=request.batch.sequence))


def run_program(address, body, timeout=PATIENCE, **variables):
    """Runs Python code that has the names address and timeout, with further environment variables."""
    program = f"import asyncio, os, signal, sys, wpd\naddress = {address!r}\ntimeout = {timeout}\n{body}"
    environment = os.environ | {"PYTHONPATH": str(SOURCE)} | variables
    with tempfile.NamedTemporaryFile("w", suffix=".py") as file:  # a spawned child imports it
        print(program, file=file, flush=True)
        return subprocess.run([sys.executable, file.name], env=environment, capture_output=True, text=True, timeout=PATIENCE / 2)


class FakeNode(grpc.GenericRpcHandler):
    """Each handler gets the iterator of a call's requests and its context, and returns the responses."""

    def __init__(self, test, threads=8, address="127.0.0.1:0"):
        self.handlers = {
            calls.HELLO: lambda requests, context: [pb.HelloResponse(cluster_id="fake")],
            calls.GET_LOG: lambda requests, context: [pb.GetLogResponse(log=pb.Log(name="log", id=7))],
        }
        self.paths = []  # of all calls
        self._server = grpc.server(concurrent.futures.ThreadPoolExecutor(threads), [self])
        self.address = f"{address.rpartition(':')[0]}:{self._server.add_insecure_port(address)}"
        self._server.start()
        test.addCleanup(self.stop)

    def stop(self):
        self._server.stop(None).wait()

    def service(self, details):
        self.paths.append(details.method)
        for method, handler in self.handlers.items():
            if method.path == details.method:
                return grpc.stream_stream_rpc_method_handler(
                    lambda *call, handler=handler: iter(handler(*call)), method.request.FromString, method.response.SerializeToString
                )
        return None
