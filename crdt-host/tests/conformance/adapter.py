"""Makes one call of the Python client for each line of JSON. `run.py` describes the lines."""

import json
import sys
import threading

import crdt_client
from crdt_client import Client, Mango

clients, streams, output = {}, {}, threading.Lock()


def revive(value):
    if "$mango" in value:
        return Mango(value["$mango"])
    if "$operation" in value:
        return getattr(crdt_client, value["$operation"][0])(*value["$operation"][1:])
    if "$edit" in value:
        return lambda document: [edit(document, *step) for step in value["$edit"]]
    if "$below" in value:
        key, limit, then = value["$below"]
        return lambda document: then(document) if size(document[key]) < limit else None
    if "$copy" in value:
        return lambda document: {**document, **value["$copy"]}
    return value


def size(value: int | list[object]) -> int:
    return len(value) if isinstance(value, list) else value


def edit(document, verb, path, value=None):
    *steps, key = [path] if isinstance(path, str) else path
    for step in steps:
        document = document[step]
    if verb == "set":
        document[key] = value
    elif verb == "raise":
        document[key] = document.get(key, 0) + value
    elif verb == "swap":
        document[key], document[value] = document[value], document[key]
    elif verb == "push":
        document[key].append(value)
    else:
        del document[key]


def call(db, name, arguments, options):
    if name == "next":
        return next(streams[arguments[0]])
    if name == "count_with_mark":
        return [db.count(*arguments), db.incomplete]
    if name == "change":
        arguments = [arguments[0], *arguments[1]]
    result = getattr(db, name)(*arguments, **options)
    if name.startswith("follow"):
        streams[str(id(result))] = result
        return str(id(result))
    return result


def answer(line, client):
    db = client.session(line["cookie"])
    try:
        reply = {"result": call(db, line["call"], line["arguments"], line["options"])}
        if isinstance(page := reply["result"], crdt_client.Page):
            reply["result"] = {"docs": list(page.items()), "bookmark": page.bookmark}
            reply["result"] |= {"incomplete": True} if page.incomplete else {}
    except Exception as error:
        reply = {"error": type(error).__name__, "text": str(error), **vars(error)}
    with output:
        print(json.dumps({**reply, "id": line["id"], "cookie": db.token}), flush=True)


for text in sys.stdin:
    line = json.loads(text, object_hook=revive)
    if line["client"] not in clients:
        clients[line["client"]] = Client(line["urls"], line["token"], timeout=line["timeout"])
    threading.Thread(target=answer, args=[line, clients[line["client"]]], daemon=True).start()
