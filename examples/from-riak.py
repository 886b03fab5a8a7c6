"""Prints one bucket of Riak KV as lines for `anneal import`. Its argument is the URL of the bucket.

It keeps siblings, content types and X-Riak-Meta-* headers. It drops secondary indexes and links, and does not read
Riak's data types. Listing keys is expensive in Riak.
"""

import base64, json, sys
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

keys_url = sys.argv[1] + "/keys"

def keys():
    # Riak streams JSON objects without separators.
    decoder, rest = json.JSONDecoder(), ""
    with urlopen(keys_url + "?keys=stream&timeout=86400000") as response:
        while chunk := response.read(65536):
            rest += chunk.decode("latin-1")
            while rest := rest.lstrip():
                try:
                    page, end = decoder.raw_decode(rest)
                except ValueError:
                    break
                if "error" in page:
                    sys.exit(f"Riak did not list all keys: {page['error']}")
                yield from json.loads(rest[:end].encode("latin-1"))["keys"]
                rest = rest[end:]
    if rest:
        sys.exit("the list of keys was cut short")

def sibling(headers, body):
    meta = {name[12:]: text for name, text in headers.items() if name.lower().startswith("x-riak-meta-")}
    return {"base64": base64.b64encode(body).decode(), "contentType": headers["Content-Type"], "meta": meta}

def read(url):
    try:
        with urlopen(Request(url, headers={"Accept": "*/*"})) as response:
            return [sibling(response.headers, response.read())]
    except HTTPError as error:
        if error.code == 404:
            return []
        if error.code != 300:
            raise
        # The body is "Siblings:" and one tag on each line. A deleted sibling is a 404.
        return [one for tag in error.read().decode().split()[1:] for one in read(f"{url}?vtag={tag}")]

for key in keys():
    if siblings := read(f"{keys_url}/{quote(key, safe='')}"):
        print(json.dumps({"key": key, "siblings": siblings, "more": True}))
print(json.dumps({"more": False}))
