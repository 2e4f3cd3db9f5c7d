"""The child process: moto's server behind a unix socket, which nobody but its user can reach."""

from __future__ import annotations

import re
import sys
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.emulate.aws.moto.mended import mend
from meshlab.gc_tuning import look_seldom


def _backend(service: Any) -> Any:
    """moto's application for a service; one of EC2 says of a filter that moto does not know what EC2 says of others."""
    from moto.ec2.exceptions import FilterNotImplementedError
    from moto.moto_server.werkzeug_app import create_backend_app

    def refused(error: Exception) -> tuple[str, int]:
        (name,) = re.findall(r"The filter '([\w.:-]*)'", str(error)) or [""]
        said = f"<Code>InvalidParameterValue</Code><Message>The filter '{name}' is invalid</Message>"
        return f"<Response><Errors><Error>{said}</Error></Errors><RequestID>none</RequestID></Response>", 400

    application = create_backend_app(service)
    if service == "ec2":
        application.register_error_handler(FilterNotImplementedError, refused)
    return application


def main(socket: Path, ready: Path) -> None:
    """Serves until it is ended; ``ready`` is there once it listens."""
    from moto.core import responses
    from moto.moto_server.werkzeug_app import DomainDispatcherApplication, MotoRequestHandler
    from werkzeug.serving import make_server

    mend()
    application = DomainDispatcherApplication(_backend)
    # moto finds out anew for each request which services it has and what each can do: a fifth of a request's time.
    application.get_backend_for_host = cache(application.get_backend_for_host)  # type: ignore[method-assign]
    names = "method_names_from_class"
    setattr(responses, names, cache(getattr(responses, names)))
    # One request after the other: each is short, and a thread of its own would cost it as much again.
    server = make_server(f"unix://{socket}", 0, application, request_handler=MotoRequestHandler)
    ready.touch()
    server.serve_forever()


if __name__ == "__main__":
    look_seldom()
    main(Path(sys.argv[1]), Path(sys.argv[2]))
