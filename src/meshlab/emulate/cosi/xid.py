"""Talos event IDs: sortable xids that embed a timestamp in seconds (github.com/rs/xid)."""

import secrets
import time

ALPHABET = "0123456789abcdefghijklmnopqrstuv"
_COUNTER_BITS = 24


class XidGenerator:
    """Generates strictly increasing xids.

    An ID has 12 bytes: Unix seconds (4), generator ID (5) and counter (3). It is encoded as 20 lower-case
    base32hex characters. The counter starts at a random value. To preserve order, the timestamp never goes back
    with the clock, and it advances when the counter wraps.
    """

    def __init__(self) -> None:
        self._generator_id = secrets.token_bytes(5)
        self._counter = secrets.randbits(_COUNTER_BITS - 1)
        self._second = 0

    def generate(self) -> str:
        self._second = max(self._second, int(time.time()))
        self._counter += 1
        if self._counter >> _COUNTER_BITS:
            self._counter = 0
            self._second += 1
        raw = self._second.to_bytes(4, "big") + self._generator_id + self._counter.to_bytes(3, "big")
        number = int.from_bytes(raw, "big") << 4  # pad 96 bits to 20 five-bit characters
        return "".join(ALPHABET[number >> shift & 31] for shift in range(95, -1, -5))
