"""Turns the requests of clients/check into calls of the library. clients/check/README.md has the protocol.

One coroutine serves both forms: with the blocking form, its calls block and return plain values.
"""

import asyncio
import base64
import collections
import concurrent.futures
import functools
import inspect
import json
import pathlib
import sys
import threading
from datetime import datetime, timedelta, timezone

import wpd

AIO = sys.argv[1:] == ["aio"]
objects = {}
clients = []
page_loops = {}
taken = collections.Counter()  # entries, by the name of their reader
caught_up_after = collections.defaultdict(list)
jobs = collections.defaultdict(list)  # the calls of handlers, by their client


class SourceError(Exception):
    pass


class Worker:
    """Runs in a task, or with the blocking form in a thread."""

    def __init__(self, client, request):
        self.client = client
        self.stop = asyncio.Event() if AIO else threading.Event()
        self.proceed = asyncio.Event() if AIO else threading.Event()
        settings = options(request, log="log", prefix="prefix", concurrency="concurrency", order="order", start="from")
        settings |= options(request, max_attempts="maxAttempts", dead_letters="deadLetters", lease=("leaseMs", duration))
        work = functools.partial(client.work, request["name"], self.handle, stop=self.stop, **settings)
        self.ended = asyncio.create_task(work()) if AIO else asyncio.wrap_future(concurrent.futures.ThreadPoolExecutor(1).submit(work))

    def handle(self, job):
        jobs[self.client].append(show_entry(job) | {"attempt": job.attempt})
        if job.data == b"fail":
            raise RuntimeError("the handler has failed")
        if job.data == b"later":
            raise wpd.RetryAfter(timedelta(hours=1), "not yet")
        return self.proceed.wait() if job.data == b"hold" else None


async def value(result):
    return await result if inspect.isawaitable(result) else result


def decode(text):
    return base64.b64decode(text)


def encode(data):
    return base64.b64encode(data).decode()


def options(request, **names):
    """Maps the fields that a request has to keyword arguments. Each name is a field, or a field with its conversion."""
    result = {}
    for name, source in names.items():
        field, convert = source if isinstance(source, tuple) else (source, lambda same: same)
        if request.get(field) is not None:
            result[name] = convert(request[field])
    return result


def duration(ms):
    return timedelta(milliseconds=ms)


def moment(ms):
    return datetime.fromtimestamp(0, timezone.utc) + duration(ms)


def headers_of(pairs):
    return [(name, decode(text)) for name, text in pairs]


def fields_of(entry):
    return options(entry, data=("data", decode), key=("key", decode), headers=("headers", headers_of), tombstone="tombstone")


def new_entries(entries):
    return [wpd.NewEntry(**fields_of(entry)) for entry in entries]


def compaction_of(given):
    if isinstance(given, bool):
        return given
    lags = options(given, min_lag=("minLagMs", duration), max_lag=("maxLagMs", duration))
    return wpd.Compaction(**lags, **options(given, tombstone_age=("tombstoneAgeMs", duration), dirty_ratio="dirtyRatio"))


def settings_of(config):
    return options(
        config or {},
        max_entry_bytes="maxEntryBytes",
        retention_age=("retentionAgeMs", duration),
        retention_bytes="retentionBytes",
        content_type="contentType",
        ttl=("ttlMs", duration),
        durability="durability",
        encrypt="encrypt",
        compaction=("compaction", compaction_of),
    )


def tls_of(tls):
    if isinstance(tls, bool):
        return tls
    return wpd.TLS(**options(tls, ca=("ca", str.encode), cert=("cert", str.encode), key=("key", str.encode), server_name="serverName"))


def show_position(position):
    if isinstance(position, str):
        return position
    return {
        "logId": str(position.log_id),
        "nextLsn": str(position.next_lsn),
        "incarnation": str(position.incarnation),
        "tombstonesFrom": str(position.tombstones_from),
    }


def show_config(config):
    compaction = config.compaction and {
        "tombstoneAgeMs": config.compaction.tombstone_age // duration(1),
        "minLagMs": config.compaction.min_lag // duration(1),
        "maxLagMs": config.compaction.max_lag // duration(1),
        "dirtyRatio": config.compaction.dirty_ratio,
    }
    return {
        "maxEntryBytes": config.max_entry_bytes,
        "retentionAgeMs": config.retention_age // duration(1),
        "retentionBytes": config.retention_bytes,
        "contentType": config.content_type,
        "ttlMs": config.ttl // duration(1),
        "durability": config.durability,
        "encrypt": config.encrypt,
        "compaction": compaction,
    }


def show_info(info):
    lsns = {"firstLsn": str(info.first_lsn), "tailLsn": str(info.tail_lsn)}
    return {"name": info.name, "id": str(info.id), **lsns, "closed": info.closed, "config": show_config(info.config)}


def show_cursor(cursor):
    return {"name": cursor.name, "nextLsn": str(cursor.next_lsn), "lag": str(cursor.lag), "hold": cursor.hold}


def show_result(result):
    return {"fromLsn": str(result.from_lsn), "toLsn": str(result.to_lsn)}


def show_entry(entry):
    shown = {
        "lsn": str(entry.lsn),
        "timeMs": int(entry.time.timestamp() * 1000),
        "data": encode(entry.data),
        "key": None if entry.key is None else encode(entry.key),
        "headers": [[name, encode(data)] for name, data in entry.headers],
        "tombstone": entry.tombstone,
    }
    if isinstance(entry, wpd.PrefixEntry):
        shown |= {"log": entry.log, "logId": str(entry.log_id)}
    return shown


def show_error(error):
    kind = "ArgumentError" if isinstance(error, TypeError | ValueError) else type(error).__name__
    shown = {"type": kind, "refused": isinstance(error, wpd.RefusedError), "message": str(error)}
    for field, name in {"reason": "reason", "tail": "tail", "firstLsn": "first_lsn", "resume": "resume"}.items():
        if hasattr(error, name):
            shown[field] = str(getattr(error, name))
    return {"error": shown}


async def listed(items):
    return [item async for item in items] if AIO else list(items)


async def begin_append(on, entry):
    """Returns a receipt, a task or an LSN."""
    if not isinstance(on, wpd.Log | wpd.aio.Log):
        return await on.submit(**fields_of(entry)) if AIO else on.submit(**fields_of(entry))
    return asyncio.create_task(on.append(**fields_of(entry))) if AIO else on.append(**fields_of(entry))


async def append(on, request):
    receipts = []
    for entry in request["entries"]:
        try:
            receipts.append(await begin_append(on, entry))
        except Exception as error:
            receipts.append(error)
    if request.get("wait") is False:
        return {}
    results = []
    for receipt in receipts:
        try:
            if isinstance(receipt, Exception):
                raise receipt
            results.append({"lsn": str(receipt.result() if isinstance(receipt, wpd.Receipt) else await value(receipt))})
        except Exception as error:
            results.append(show_error(error))
    return {"results": results}


async def take(name, count):
    reader = objects[name]
    reply = {"entries": [], "done": False, "caughtUpAfter": caught_up_after[name]}
    try:
        while len(reply["entries"]) < count and not reply["done"]:
            entry = await anext(reader, None) if AIO else next(reader, None)
            if entry is None:
                reply["done"] = True
            else:
                taken[name] += 1
                reply["entries"].append(show_entry(entry))
    except Exception as error:
        reply |= show_error(error)
    try:
        return reply | {"position": show_position(reader.position)}
    except wpd.WpdError:  # no node has told where the read starts
        return reply


async def take_page(reader):
    loop = page_loops.pop(reader, None) or reader.pages()  # an error ends a loop
    page = await anext(loop, None) if AIO else next(loop, None)
    page_loops[reader] = loop
    if page is None:
        return {"done": True}
    return {
        "entries": [show_entry(entry) for entry in page.entries],
        "position": page.position,
        "caughtUp": page.caught_up,
        "deletedLogs": [{"log": deleted.log, "logId": str(deleted.log_id)} for deleted in page.deleted_logs],
        "trimmed": [{"log": t.log, "logId": str(t.log_id), "fromLsn": str(t.from_lsn), "toLsn": str(t.to_lsn)} for t in page.trimmed],
        "mayHaveMissed": page.may_have_missed,
        "mayRepeat": page.may_repeat,
    }


def chunks(request):
    yield from map(decode, request["chunks"])
    if request.get("fail"):
        raise SourceError("the source has failed")


def start_of(request):
    position = request.get("position")
    if position is not None:
        return wpd.Position(int(position["logId"]), int(position["nextLsn"]), int(position["incarnation"]), int(position["tombstonesFrom"]))
    if request.get("fromTimeMs") is not None:
        return moment(request["fromTimeMs"])
    start = request.get("from")
    return int(start) if start and start.lstrip("-").isdecimal() else start


def read(log, request):
    name = request["as"]
    settings = options(request, cursor="cursor", end=("to", int), follow="follow", linearizable="linearizable", strict="strict")
    settings |= options(request, last="last", until=("untilMs", moment), limit="limit", where="where", backward="backward")
    if request.get("onCaughtUp"):
        settings["on_caught_up"] = lambda: caught_up_after[name].append(taken[name])
    return log.read(start_of(request), **settings, **options(request, max_value_bytes="maxValueBytes"))


async def open_object(on, request):
    match request["op"]:
        case "connect":
            settings = options(request, token="token", tls=("tls", tls_of), timeout=("timeoutMs", lambda ms: ms / 1000))
            settings |= options(request, token_file="tokenFile", token=("tokenFunction", lambda path: pathlib.Path(path).read_text))
            clients.append(await value((wpd.aio if AIO else wpd).connect(request["addresses"], **settings)))
            return clients[-1]
        case "createLog":
            settings = options(request, exist_ok="existOk", max_entry_bytes="entryBytesMax") | settings_of(request.get("config"))
            return await value(on.create_log(request["name"], **settings))
        case "openLog":
            return await value(on.open_log(request["name"]))
        case "readPrefix":
            settings = options(request, start="from", follow="follow", strict="strict") | options(request, start="position")
            return on.read_prefix(request["prefix"], **settings)
        case "writer":
            settings = options(
                request, producer="producer", term=("term", int), max_buffer_bytes="maxBufferBytes", stop_on_error="stopOnError"
            )
            return await value(on.writer(**settings))
        case "read":
            return read(on, request)
        case "work":
            return Worker(on, request)
        case "fork":
            return await value(on.fork(request["name"], **options(request, at=("at", int))))
    raise NotImplementedError(request["op"])


async def serve(request):
    on = objects.get(request.get("on"))
    if "as" in request:
        opened = await open_object(on, request)
        objects[request["as"]] = opened
        if request["op"] == "writer":
            return {"stored": str(opened.stored_at_open)}
        return {"name": opened.name, "id": str(opened.id)} if isinstance(opened, wpd.Log | wpd.aio.Log) else {}
    match request["op"]:
        case "listLogs":
            return {"logs": [show_info(info) for info in await listed(on.list_logs(**options(request, prefix="prefix")))]}
        case "deleteLog":
            await value(on.delete_log(request["name"]))
        case "closeLog":
            await value(on.close_log(request["name"], **options(request, writer=("writer", objects.get))))
        case "appendIfByName":
            create = ("create", lambda given: given if isinstance(given, bool) else wpd.LogConfig(**settings_of(given)))
            arguments = request["name"], int(request["expectedTail"]), new_entries(request["entries"])
            return show_result(await value(on.append_if(*arguments, **options(request, id="id", create=create))))
        case "link":
            link, target = (on.prefix_link, request["prefix"]) if "prefix" in request else (on.link, request["name"])
            return {"url": await value(link(request["baseUrl"], target, **options(request, lifetime=("lifetimeMs", duration))))}
        case "appendAtomic":
            parts = [
                wpd.AtomicPart(objects[p["log"]], new_entries(p["entries"]), **options(p, expected_tail=("ifTail", int)))
                for p in request["parts"]
            ]
            results = await value(on.append_atomic(parts, **options(request, id="id", sequence=("sequence", int))))
            return {"results": [show_result(result) for result in results]}
        case "info":
            return {"info": show_info(await value(on.info()))}
        case "tail":
            return {"tail": str(await value(on.tail()))}
        case "trim":
            await value(on.trim(int(request["beforeLsn"])))
        case "appendIf":
            arguments = int(request["expectedTail"]), new_entries(request["entries"])
            return show_result(await value(on.append_if(*arguments, **options(request, id="id"))))
        case "appendValue":
            settings = options(request, headers=("headers", headers_of), writer=("writer", objects.get))
            return {"lsn": str(await value(on.append_value(chunks(request), **settings)))}
        case "configure":
            await value(on.configure(**settings_of(request["config"])))
        case "listCursors":
            return {"cursors": [show_cursor(cursor) for cursor in await listed(on.list_cursors())]}
        case "setCursor":
            await value(on.set_cursor(request["name"], start_of(request), **options(request, hold="hold")))
        case "confirm":
            await value(on.confirm())
        case "getCursor":
            return {"nextLsn": str((await value(on.get_cursor(request["name"]))).next_lsn)}
        case "commitCursor":
            await value(on.commit_cursor(request["name"], objects[request["reader"]].position))
        case "deleteCursor":
            await value(on.delete_cursor(request["name"]))
        case "saveSnapshot":
            settings = options(request, writer=("writer", objects.get), trim="trim", keep="keep")
            await value(on.save_snapshot(chunks(request), int(request["nextLsn"]), **settings))
        case "readSnapshot":
            snapshot = await value(on.read_snapshot())
            return {"position": show_position(snapshot.position), "data": encode(await value(snapshot.read())) if snapshot.exists else None}
        case "append":
            return await append(on, request)
        case "flood":
            for i in range(request["count"]):
                submitted = on.submit(str(i).encode().ljust(request["size"]))
                if AIO:
                    await submitted
            await value(on.flush())
        case "flush":
            await value(on.flush())
        case "ended":
            await value(on.ended if isinstance(on, Worker) else on.wait_closed())
        case "jobs":
            return {"jobs": jobs[on].copy()}
        case "stop":
            on.stop.set()
        case "proceed":
            on.proceed.set()
        case "next":
            return await take(request["on"], request["count"])
        case "nextPage":
            return await take_page(on)
        case "close":
            await value(on.close())
        case unknown:
            raise NotImplementedError(unknown)
    return {}


async def main():
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            reply = await serve(json.loads(line))
        except Exception as error:
            reply = show_error(error)
        print(json.dumps(reply), flush=True)
    for client in clients:
        try:
            await value(client.close())
        except wpd.WpdError as error:  # that of an append whose outcome the runner has not asked for
            print(f"close: {error}", file=sys.stderr)


if __name__ == "__main__":
    asyncio.run(main())
