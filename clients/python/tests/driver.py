"""Turns the requests of clients/check into calls of the library. clients/check/README.md has the protocol.

One coroutine serves both forms: with the blocking form, its calls block and return plain values.
"""

import asyncio
import base64
import inspect
import json
import sys

import wpd

AIO = sys.argv[1:] == ["aio"]
objects = {}
clients = []
page_loops = {}


class SourceError(Exception):
    pass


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


def extras(entry):
    return options(entry, key=("key", decode), headers=("headers", lambda pairs: [(name, decode(text)) for name, text in pairs]))


def new_entries(entries):
    return [wpd.NewEntry(decode(entry["data"]), **extras(entry)) for entry in entries]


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


def show_info(info):
    return {"name": info.name, "id": str(info.id), "firstLsn": str(info.first_lsn), "tailLsn": str(info.tail_lsn)}


def show_result(result):
    return {"fromLsn": str(result.from_lsn), "toLsn": str(result.to_lsn)}


def show_entry(entry):
    shown = {
        "lsn": str(entry.lsn),
        "timeMs": int(entry.time.timestamp() * 1000),
        "data": encode(entry.data),
        "key": None if entry.key is None else encode(entry.key),
        "headers": [[name, encode(data)] for name, data in entry.headers],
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


async def append(writer, request):
    receipts = []
    for entry in request["entries"]:
        try:
            receipts.append(await value(writer.submit(decode(entry["data"]), **extras(entry))))
        except Exception as error:
            receipts.append(error)
    if request.get("wait") is False:
        return {}
    results = []
    for receipt in receipts:
        try:
            if isinstance(receipt, Exception):
                raise receipt
            results.append({"lsn": str(await receipt if AIO else receipt.result())})
        except Exception as error:
            results.append(show_error(error))
    return {"results": results}


async def take(reader, count):
    reply = {"entries": [], "done": False}
    try:
        while len(reply["entries"]) < count and not reply["done"]:
            entry = await anext(reader, None) if AIO else next(reader, None)
            if entry is None:
                reply["done"] = True
            else:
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
    start = request.get("from", "earliest")
    return int(start) if start.lstrip("-").isdecimal() else start


async def open_object(on, request):
    match request["op"]:
        case "connect":
            settings = options(request, token="token", tls=("tls", tls_of), timeout=("timeoutMs", lambda ms: ms / 1000))
            clients.append(await value((wpd.aio if AIO else wpd).connect(request["addresses"], **settings)))
            return clients[-1]
        case "createLog":
            return await value(on.create_log(request["name"], **options(request, exist_ok="existOk", max_entry_bytes="entryBytesMax")))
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
            settings = options(request, cursor="cursor", end=("to", int), follow="follow", linearizable="linearizable", strict="strict")
            return on.read(start_of(request), **settings, **options(request, max_value_bytes="maxValueBytes"))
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
            logs = on.list_logs(**options(request, prefix="prefix"))
            return {"logs": [show_info(info) async for info in logs] if AIO else [show_info(info) for info in logs]}
        case "deleteLog":
            await value(on.delete_log(request["name"]))
        case "appendAtomic":
            parts = [
                wpd.AtomicPart(objects[p["log"]], new_entries(p["entries"]), **options(p, expected_tail=("ifTail", int)))
                for p in request["parts"]
            ]
            return {"results": [show_result(result) for result in await value(on.append_atomic(parts))]}
        case "info":
            return {"info": show_info(await value(on.info()))}
        case "tail":
            return {"tail": str(await value(on.tail()))}
        case "trim":
            await value(on.trim(int(request["beforeLsn"])))
        case "appendIf":
            return show_result(await value(on.append_if(int(request["expectedTail"]), new_entries(request["entries"]))))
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
            await value(on.wait_closed())
        case "next":
            return await take(on, request["count"])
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
