"""Counts lines by their first word, with a primary and replicas on one wpd log. See ../README.md."""

import collections
import itertools
import json
import queue
import sys
import threading
import time
from collections.abc import Iterator
from typing import cast

import grpc
from grpc_status import rpc_status
from wpd.log.v1 import entry_pb2, entry_pb2_grpc, error_pb2, log_pb2, log_pb2_grpc, transfer_pb2, transfer_pb2_grpc

UNANSWERED_MAX = 64  # the log remembers the LSNs of so many batches
SNAPSHOT_EVERY = 1000  # entries
PIECE_BYTES = 256 << 10
KEEPALIVE = [("grpc.keepalive_time_ms", 10_000), ("grpc.http2.ping_timeout_ms", 5000), ("grpc.http2.max_pings_without_data", 0)]
RETRYABLE = {"UNAVAILABLE", "UNKNOWN", "INTERNAL", "CANCELLED", "DEADLINE_EXCEEDED"}
END = entry_pb2.AppendStreamRequest()  # closes the sending side of a stream


def details_of(failure: grpc.RpcError) -> error_pb2.Error:
    """Returns what the node said about a failure, which is nothing if the connection broke."""
    error = error_pb2.Error()
    status = rpc_status.from_call(failure)
    for detail in status.details if status else []:
        detail.Unpack(error)  # does nothing to details of other types
    return error


class Counters:
    """The state that results from the log's entries before next_lsn."""

    def __init__(self, log: str) -> None:
        self.log = log
        self.counts: dict[str, int] = {}
        self.next_lsn = 0  # 0: a snapshot must be restored first
        self.snapshot_lsn = 0
        self.log_id = 0
        self.incarnation = 0

    def apply(self, event: str, lsn: int, data: bytes) -> None:
        word = data.decode(errors="replace").partition(" ")[0]
        self.counts[word] = self.counts.get(word, 0) + 1
        self.next_lsn = lsn + 1
        print(f"{event} {lsn} {word} {self.counts[word]}", flush=True)

    def restore(self, channel: grpc.Channel) -> None:
        request = transfer_pb2.ReadSnapshotRequest(log=self.log)
        pieces: list[transfer_pb2.ReadSnapshotResponse] = list(transfer_pb2_grpc.TransferServiceStub(channel).ReadSnapshot(request))
        head = pieces[0]
        self.counts = json.loads(b"".join(piece.data for piece in pieces) or b"{}")
        self.next_lsn = self.snapshot_lsn = head.next_lsn
        self.log_id = head.log_id
        self.incarnation = head.incarnation
        print(f"restored {self.next_lsn}", flush=True)

    def save(self, channel: grpc.Channel, generation: int) -> None:
        data = json.dumps(self.counts).encode()
        head = transfer_pb2.WriteSnapshotRequest(log_id=self.log_id, next_lsn=self.next_lsn, generation=generation, keep=2, trim=True)
        head.incarnation = self.incarnation
        pieces = [transfer_pb2.WriteSnapshotRequest(data=data[i : i + PIECE_BYTES]) for i in range(0, len(data), PIECE_BYTES)]
        pieces[-1].last = True
        self.snapshot_lsn = self.next_lsn
        try:
            transfer_pb2_grpc.TransferServiceStub(channel).WriteSnapshot(iter([head, *pieces]))
        except grpc.RpcError as failure:  # no repeat, which a proxy's limit could break for ever: the next snapshot replaces it
            print(f"the snapshot of {len(data)} bytes may not be saved: {cast(grpc.Call, failure).details()}", file=sys.stderr)

    def follow(self, channel: grpc.Channel, to_lsn: int = 0) -> None:
        """Applies the entries before to_lsn or, without that, all entries for ever."""
        if self.next_lsn == 0:
            self.restore(channel)
        if 0 < to_lsn <= self.next_lsn:
            return
        level = log_pb2.Level(incarnation=self.incarnation)
        request = entry_pb2.ReadEntriesRequest(log_id=self.log_id, value=self.next_lsn, to_lsn=to_lsn, follow=True, level=level)
        setattr(request, "from", log_pb2.READ_FROM_LSN)  # "from" is a keyword
        responses: Iterator[entry_pb2.ReadEntriesResponse] = entry_pb2_grpc.EntryServiceStub(channel).ReadEntries(request)
        for response in responses:
            for entry in response.entries:
                self.apply("applied", entry.lsn, entry.data)
            self.next_lsn = response.next_lsn
            self.incarnation = response.incarnation


class Primary:
    """Appends the lines of stdin. It outlives its streams, and sends unanswered batches again on the next one."""

    def __init__(self, counters: Counters, term: int) -> None:
        self.counters = counters
        self.open = entry_pb2.StreamOpen(log=counters.log, producer="primary", exclusive=True, term=term)
        self.ready = False
        self.sequence_before = 0  # plus a line's number is that line's sequence
        self.window = threading.Semaphore(UNANSWERED_MAX)
        self.lock = threading.Lock()  # keeps the batches in order when the outbox is replaced
        self.unanswered: collections.deque[entry_pb2.AppendStreamRequest] = collections.deque()
        self.outbox: queue.SimpleQueue[entry_pb2.AppendStreamRequest] = queue.SimpleQueue()

    def send(self, request: entry_pb2.AppendStreamRequest) -> None:
        self.window.acquire()
        with self.lock:
            self.unanswered.append(request)
            self.outbox.put(request)

    def send_input(self) -> None:
        with open(0, "rb", closefd=False) as lines:  # a thread that waits in sys.stdin would abort the exit
            for sequence, line in enumerate(lines, self.sequence_before + 1):
                entry = entry_pb2.Entry(data=line.removesuffix(b"\n"))
                self.send(entry_pb2.AppendStreamRequest(batch=entry_pb2.StreamBatch(sequence=sequence, entries=[entry])))
        self.send(END)

    def report_unanswered(self, error: error_pb2.Error) -> None:
        """Says what became of the unanswered lines. Only the error tells: an answer may be lost although its batch is stored."""
        stored = max(error.last_sequence, self.unanswered[0].batch.sequence - 1) - self.sequence_before
        if error.resume and error.HasField("last_sequence"):
            print(f"refused {stored + 1}", flush=True)
        else:
            print(f"the first {stored} lines are stored, and later ones may be", file=sys.stderr)

    def run(self, channel: grpc.Channel) -> None:
        if not self.open.resume:
            create_log(channel, self.counters.log)
        outbox: queue.SimpleQueue[entry_pb2.AppendStreamRequest] = queue.SimpleQueue()
        outbox.put(entry_pb2.AppendStreamRequest(open=self.open))
        answers: Iterator[entry_pb2.AppendStreamResponse] = entry_pb2_grpc.EntryServiceStub(channel).AppendStream(iter(outbox.get, END))
        try:
            opened = next(answers).opened
            self.open.resume = opened.resume  # so the next stream does not fence this one's batches
            if not self.ready:
                self.counters.follow(channel, opened.tail_lsn)
                self.ready = True
                print("ready", flush=True)
                self.sequence_before = opened.last_sequence
                threading.Thread(target=self.send_input, daemon=True).start()
            with self.lock:
                self.outbox = outbox
                for request in self.unanswered:
                    outbox.put(request)
            for answer in answers:
                batch = self.unanswered.popleft().batch
                self.window.release()
                self.counters.apply("acked", answer.appended.from_lsn, batch.entries[0].data)
                if self.counters.next_lsn >= self.counters.snapshot_lsn + SNAPSHOT_EVERY:
                    self.counters.save(channel, opened.generation)
        except grpc.RpcError as failure:
            error = details_of(failure)
            self.open.resume = error.resume or self.open.resume
            if self.unanswered and cast(grpc.Call, failure).code().name not in RETRYABLE:
                self.report_unanswered(error)
            raise
        finally:
            outbox.put(END)  # ends the thread in which gRPC waits for the outbox


def create_log(channel: grpc.Channel, name: str) -> None:
    try:
        log_pb2_grpc.LogServiceStub(channel).CreateLog(log_pb2.CreateLogRequest(name=name))
    except grpc.RpcError as failure:
        if details_of(failure).reason != error_pb2.ERROR_REASON_EXISTS:
            raise


def main() -> None:
    match sys.argv[1:]:
        case [addresses, log, "primary", term] if term.isdecimal():
            counters = Counters(log)
            run = Primary(counters, int(term)).run
        case [addresses, log, "replica"]:
            counters = Counters(log)
            run = counters.follow
        case _:
            sys.exit("usage: run ADDRESS[,ADDRESS...] LOG (primary TERM | replica)")

    for address in itertools.cycle(addresses.split(",")):
        with grpc.insecure_channel(address, KEEPALIVE) as channel:
            try:
                return run(channel)
            except grpc.RpcError as failure:
                call = cast(grpc.Call, failure)
                error = details_of(failure)
                print(f"{address}: {call.code().name}: {call.details()}", file=sys.stderr)
                if error.reason == error_pb2.ERROR_REASON_TRIMMED:
                    counters.next_lsn = 0
                elif call.code().name not in RETRYABLE:
                    sys.exit(4 if error.reason == error_pb2.ERROR_REASON_FENCED else 1)
        time.sleep(max(0.2, error.retry_micros / 1e6))


if __name__ == "__main__":
    main()
