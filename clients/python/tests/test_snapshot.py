"""A snapshot is never stored from the rest of a source, and is read like a binary file."""

import gc
import io
import json
import pickle
import unittest
import weakref

import grpc
from support import FakeNode, abort, calls, pb

import wpd

STATE = bytes(range(256)) * 4096


class Pipe(io.BytesIO):
    def seekable(self):
        return False


class FalselySeekable(io.BytesIO):
    """Like a GzipFile that reads a pipe."""

    def seek(self, *place):
        raise OSError("illegal seek")


class SnapshotTest(unittest.TestCase):
    def setUp(self):
        self.node = FakeNode(self)
        self.node.handlers[calls.WRITE_SNAPSHOT] = self.write
        self.faults = []
        self.saved = []
        client = wpd.connect(self.node.address)
        self.addCleanup(client.close)
        self.log = client.open_log("log")

    def write(self, requests, context):
        data = next(requests).data + next(requests).data
        if self.faults:
            abort(context, *self.faults.pop())
        self.saved.append(data + b"".join(request.data for request in requests))
        return [pb.WriteSnapshotResponse()]

    def test_a_file_at_its_end_is_refused(self):
        file = io.BytesIO()
        file.write(b"the state")
        with self.assertRaisesRegex(ValueError, "seek"):
            self.log.save_snapshot(file, 1)
        self.assertEqual(self.saved, [])

    def test_a_file_is_rewound_to_where_it_stood(self):
        file = io.BytesIO(b"skip" + STATE)
        file.seek(4)
        self.faults = [(grpc.StatusCode.INVALID_ARGUMENT, "INVALID")]
        self.assertRaises(wpd.RefusedError, self.log.save_snapshot, file, 1)
        self.assertEqual(file.tell(), 4)
        self.faults = [(grpc.StatusCode.UNAVAILABLE, "")]
        self.log.save_snapshot(file, 1)
        self.log.save_snapshot(file, 1)
        self.assertEqual(self.faults, [])
        self.assertTrue(self.saved == [STATE, STATE])

    def test_any_other_source_is_read_only_once(self):
        for faults in [], [(grpc.StatusCode.UNAVAILABLE, "")]:
            for source in Pipe(STATE), FalselySeekable(STATE), iter([STATE] * 2), (STATE for _ in range(2)):
                with self.subTest(source=type(source), faults=faults):
                    self.faults = faults.copy()
                    if faults:
                        self.assertRaisesRegex(wpd.UnknownOutcomeError, "new source", self.log.save_snapshot, source, 1)
                    else:
                        self.log.save_snapshot(source, 1)
                    self.node.paths.clear()
                    self.assertRaisesRegex(ValueError, "earlier save", self.log.save_snapshot, source, 1)
                    self.assertEqual(self.node.paths, [])

    def test_used_sources_are_not_kept_for_ever(self):
        file = io.BytesIO(b"state")
        alive = weakref.ref(file)
        self.log.save_snapshot(map(bytes, file), 1)
        del file
        self.log.save_snapshot(Pipe(b"state"), 1)
        gc.collect()
        self.assertIsNone(alive())

    def snapshot_of(self, data, damaged=False):
        def read(requests, context):
            yield pb.ReadSnapshotResponse(log_id=7, next_lsn=1, snapshot={"id": 1})
            for offset in range(0, len(data), 5):
                yield pb.ReadSnapshotResponse(data=data[offset : offset + 5])
            if damaged:
                abort(context, grpc.StatusCode.DATA_LOSS, "DATA_LOSS")

        self.node.handlers[calls.READ_SNAPSHOT] = read
        return self.log.read_snapshot()

    def test_a_snapshot_is_read_like_a_file(self):
        snapshot = self.snapshot_of(b"one\ntwo and three\nfour")
        parts = [snapshot.read(0), snapshot.read(2), snapshot.readline(), next(iter(snapshot)), snapshot.read(7), snapshot.read()]
        self.assertEqual(parts, [b"", b"on", b"e\n", b"t", b"wo and ", b"three\nfour"])
        self.assertEqual([snapshot.read(1), snapshot.readline()], [b"", b""])
        state = {"counts": list(range(20))}
        self.assertEqual(json.load(self.snapshot_of(json.dumps(state).encode())), state)
        for protocol in 0, pickle.HIGHEST_PROTOCOL:
            self.assertEqual(pickle.load(self.snapshot_of(pickle.dumps(state, protocol))), state)

    def test_the_last_byte_comes_only_from_a_verified_snapshot(self):
        self.assertRaises(wpd.DataLossError, pickle.load, self.snapshot_of(pickle.dumps("state"), damaged=True))
