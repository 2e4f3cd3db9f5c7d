"""Registry of access methods, keyed by ``reach.by`` in a target file."""

from __future__ import annotations

from meshlab.live.access.endpoint import Endpoint
from meshlab.live.access.interface import Way
from meshlab.live.access.jump import Jump
from meshlab.live.access.private import Private
from meshlab.live.access.public import Public

WAYS: dict[str, type[Way]] = {"private": Private, "public": Public, "jump": Jump, "endpoint": Endpoint}
