"""The starts of secrets. Repeating one would make a careless masking pattern take quadratic time."""

from __future__ import annotations

REPEATED_PIECES = [
    b'"kind":"Secret",{',
    b'"data":{',
    b'"data":{"a":"b",',
    b"-----BEGIN PRIVATE KEY-----",
    b"data:\n ",
    b"data: ",
    b"token: a ",
    b"password=",
    b'\\"',
    b"kind: Secret\n",
    b"[1,2,3,4,5,",
    b"eyJ",
    b"-token",
    b"token=$(",
    b"auth=",
    b"password: [",
    b'2026-05-04T01:59:00.1Z stderr F {"level":"info","msg":"reconciled","kind":"Secret"}\n',
    b'INFO: saved {"kind":"Secret","data":{"a":"b"}}\n',
    b"  password: |\n",
    b"https://a/?key=b&url=/",
    b"Key  Value\n---  -----\n",
    b"pw%3Da-word-or-two-more\\/and-another ",
    b',"a""\n',
    b"hdr(token) a ",
    b"what key?\n",
]
