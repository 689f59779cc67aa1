import ast
import graphlib
import importlib.util
import inspect
import os
import pathlib
import pickle
import subprocess
import sys
import tempfile
import unittest
import unittest.mock
from datetime import datetime, timedelta

from support import SOURCE, FakeNode, calls, pb

import wpd
from wpd._encoding import BATCH_BYTES_MAX, encode_batch, encode_entries, messages


def imported_files(file):
    """Yields the library's files that a file imports, also inside functions or only for the type checker."""
    for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            modules = [SOURCE.joinpath(*alias.name.split(".")) for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            top = file.parents[node.level - 1] if node.level else SOURCE
            origin = top.joinpath(*(node.module or "").split("."))
            modules = [origin / alias.name if (origin / f"{alias.name}.py").exists() else origin for alias in node.names]
        else:
            continue
        for module in modules:
            yield module / "__init__.py" if module.is_dir() else module.with_suffix(".py")


class PackageTest(unittest.TestCase):
    def test_imports_have_no_cycle(self):
        imports = {file: set(imported_files(file)) for file in SOURCE.rglob("*.py")}
        self.assertIn(SOURCE / "wpd" / "_client.py", imports[SOURCE / "wpd" / "_blocking.py"])
        graphlib.TopologicalSorter(imports).prepare()  # it raises CycleError, which names the files

    def test_both_forms_have_the_same_calls(self):
        def parameters(member):
            return [(p.name, p.kind, p.default) for p in inspect.signature(member).parameters.values()] if callable(member) else None

        def surface(kind):
            return {name: parameters(getattr(kind, name)) for name in dir(kind) if not name.startswith("_")}

        self.assertEqual(parameters(wpd.connect), parameters(wpd.aio.connect))
        for name in set(wpd.aio.__all__) - {"connect", "Receipt"}:
            self.assertEqual(surface(getattr(wpd, name)), surface(getattr(wpd.aio, name)), name)

    def test_a_users_own_stubs_can_be_imported(self):
        stubs = """
from google.protobuf import descriptor_pb2, descriptor_pool
file = descriptor_pb2.FileDescriptorProto(name="wpd/log/v1/entry.proto", package="wpd.log.v1", message_type=[{"name": "Entry"}])
descriptor_pool.Default().AddSerializedFile(file.SerializeToString())
"""
        with tempfile.TemporaryDirectory() as folder:
            package = pathlib.Path(folder, "wpd", "log", "v1")
            package.mkdir(parents=True)
            (package / "entry_pb2.py").write_text(stubs)
            program = "import wpd.log.v1.entry_pb2, wpd; print(wpd.connect.__name__)"
            output = subprocess.check_output([sys.executable, "-c", program], cwd=folder, env=os.environ | {"PYTHONPATH": str(SOURCE)})
        self.assertEqual(output.strip(), b"connect")

    def test_a_batch_decodes_to_its_entries(self):
        entries = [b"x" * size for size in (0, 1, 125, 126, 127, 128, 16383, 16384)]
        entries += [bytearray(b"mutable"), wpd.NewEntry(b"", key=b"", headers={"a": b"1"})]
        decoded = pb.AppendStreamRequest.FromString(encode_batch(2**62, encode_entries(entries)))
        self.assertEqual(decoded.batch, pb.StreamBatch(sequence=2**62, entries=messages(entries, 1000)))

    def test_the_largest_entry_fits_into_a_request(self):
        self.assertLessEqual(len(encode_batch(2**63, encode_entries([bytes(BATCH_BYTES_MAX - 8)]))), 1 << 20)
        self.assertRaises(ValueError, encode_entries, [bytes(BATCH_BYTES_MAX - 7)])

    def test_an_entry_keeps_its_key_and_headers_through_pickle(self):
        headers = [("a", b"1"), ("\udcff", b"2"), ("a", b"3")]
        [message] = messages([wpd.NewEntry(b"data", b"key", headers)], 1)
        entry = pickle.loads(pickle.dumps(wpd.PrefixEntry(message, "log", 7)))
        self.assertEqual((entry.log, entry.log_id, entry.data, entry.key, entry.headers), ("log", 7, b"data", b"key", headers))

    def test_entries_compare_by_value(self):
        def entries():
            fields = [{}, {"lsn": 2}, {"data": b"x"}, {"time_micros": 1}, {"headers": [{"key": "a"}]}, {"headers": [{"key": "kafka.key"}]}]
            return [wpd.Entry(pb.Entry(**each)) for each in fields] + [wpd.PrefixEntry(pb.Entry(), "log", log_id) for log_id in (1, 2)]

        self.assertEqual(entries(), entries())
        self.assertEqual(len({*entries(), *entries()}), len(entries()))

    def test_whitespace_around_a_token_is_ignored(self):
        def hello(requests, context):
            sent.append(dict(context.invocation_metadata())["authorization"])
            return [pb.HelloResponse()]

        sent = []
        node = FakeNode(self)
        node.handlers[calls.HELLO] = hello
        wpd.connect(node.address, token=" secret\n").close()
        self.assertEqual(sent, ["Bearer secret"])

    @unittest.skipUnless(importlib.util.find_spec("jwt"), "it needs the extra for links")
    def test_a_link_has_the_key_that_the_secret_gives(self):
        import jwt

        node = FakeNode(self)
        node.handlers[calls.HELLO] = lambda requests, context: [pb.HelloResponse(cluster_id="fake", signs_links=True)]
        with wpd.connect(node.address, token="wpd_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8") as client:
            url, _, link = client.link("http://127.0.0.1/wpd/", "chat/a+b", lifetime=timedelta(hours=1)).partition("link=")
            self.assertRegex(client.prefix_link("http://127.0.0.1", "a+"), r"/v1/entries\?prefix=a%2B&link=")
        self.assertEqual((url, len(node.paths)), ("http://127.0.0.1/wpd/v1/entries/chat/a%2Bb?", 2))
        key = jwt.PyJWK({"kty": "OKP", "crv": "Ed25519", "x": "7fPKY7fSkzHzppnqHyCfbyvwVILr_SnQJmM-04f9mck"}).key
        self.assertEqual(jwt.decode(link, key, ["EdDSA"], audience="fake")["log"], "chat/a+b")

    def test_a_token_without_tls_goes_only_to_the_loopback(self):
        with unittest.mock.patch("grpc.insecure_channel", side_effect=InterruptedError) as dial:  # so nothing is ever dialled
            for remote in "node.invalid:1", "192.0.2.1:1", "[2001:db8::1]:1", "127.0.0.1.invalid:1", "127.0.0.1:1,node.invalid:1":
                self.assertRaisesRegex(ValueError, "needs tls", wpd.connect, remote, token="secret")
            dial.assert_not_called()
            for local in "localhost:1", "127.0.0.2:1", "[::1]:1":
                self.assertRaises(InterruptedError, wpd.connect, local, token="secret")

    def test_a_wrong_argument_sends_nothing(self):
        node = FakeNode(self)
        with wpd.connect(node.address) as client:
            log = client.open_log("log")
            node.paths.clear()
            for error, call in [
                (ValueError, lambda: wpd.connect("http://" + node.address)),
                (ValueError, lambda: wpd.connect(node.address, token="sec\nret")),
                (ValueError, lambda: wpd.connect(node.address, tls=wpd.TLS(ca=b"ca.pem"))),
                (ValueError, lambda: wpd.connect(node.address, timeout=float("nan"))),
                (TypeError, lambda: client.create_log(b"a")),
                (TypeError, lambda: client.create_log("a", retention_age=60)),
                (ValueError, lambda: client.append_atomic([])),
                (ValueError, lambda: client.read_prefix("a", "")),
                (TypeError, lambda: log.append_if(1, b"one entry")),
                (TypeError, lambda: log.append_if(1, ["text"])),
                (TypeError, lambda: log.append_if(1, [wpd.NewEntry(b"", headers=("ab", "cd"))])),
                (ValueError, lambda: log.append_if(0, [b""])),
                (TypeError, lambda: log.trim(True)),
                (ValueError, lambda: log.writer(term=2**64)),
                (ValueError, lambda: log.read("latest")),
                (ValueError, lambda: log.read(5, end=4)),
                (ValueError, lambda: log.read(datetime(2030, 1, 1))),
                (ValueError, lambda: log.read(1, last=5)),
                (ValueError, lambda: log.read(backward=True, follow=True)),
                (ValueError, lambda: log.read(limit=0)),
                (ValueError, lambda: log.append(tombstone=True)),
                (ValueError, lambda: log.append(b"x", key=b"k", tombstone=True)),
                (ValueError, lambda: log.configure(durability="disk")),
                (ValueError, lambda: log.configure(retention_bytes=-1)),
                (TypeError, lambda: log.configure(compaction="yes")),
                (TypeError, lambda: log.configure(content_type=1)),
                (ValueError, lambda: client.prefix_link("http://127.0.0.1", "")),
                (ValueError, lambda: client.link("http://127.0.0.1?a", "log")),
                (wpd.RefusedError, lambda: client.link("http://127.0.0.1", "log")),
                (TypeError, lambda: log.save_snapshot("text", 1)),
                (wpd.DeletedError, lambda: log.read(wpd.Position(log.id + 1, 1, 0))),
            ]:
                with self.subTest(line=call.__code__.co_firstlineno):
                    self.assertRaises(error, call)
        self.assertEqual(node.paths, [])
