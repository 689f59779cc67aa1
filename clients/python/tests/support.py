"""Puts the library's source on the path, and has a fake node on the loopback."""

import concurrent.futures
import pathlib
import sys
import threading

import grpc

SOURCE = pathlib.Path(__file__).resolve().parent.parent / "src"
sys.path.insert(0, str(SOURCE))

from wpd._generated import calls, pb  # noqa: E402

PATIENCE = 60  # seconds; only a failing test waits so long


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


class FakeNode(grpc.GenericRpcHandler):
    """Each handler gets the iterator of a call's requests and its context, and returns the responses."""

    def __init__(self, test, threads=8):
        self.handlers = {
            calls.HELLO: lambda requests, context: [pb.HelloResponse(cluster_id="fake")],
            calls.GET_LOG: lambda requests, context: [pb.GetLogResponse(log=pb.Log(name="log", id=7))],
        }
        self.paths = []  # of all calls
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(threads), [self])
        self.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        test.addCleanup(lambda: server.stop(None).wait())

    def service(self, details):
        self.paths.append(details.method)
        for method, handler in self.handlers.items():
            if method.path == details.method:
                return grpc.stream_stream_rpc_method_handler(
                    lambda *call, handler=handler: iter(handler(*call)), method.request.FromString, method.response.SerializeToString
                )
        return None
