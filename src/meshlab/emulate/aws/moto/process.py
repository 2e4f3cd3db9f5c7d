"""Entry point of the moto child process, which listens on a Unix socket that only its user can access."""

import re
import sys
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.emulate.aws.moto.patches import apply_patches


def _create_service_app(service: Any) -> Any:
    """Create moto's app for a service. EC2 filters that moto lacks are reported as invalid filters."""
    from moto.ec2.exceptions import FilterNotImplementedError
    from moto.moto_server.werkzeug_app import create_backend_app

    def reject_filter(error: Exception) -> tuple[str, int]:
        (name,) = re.findall(r"The filter '([\w.:-]*)'", str(error)) or [""]
        error_xml = f"<Code>InvalidParameterValue</Code><Message>The filter '{name}' is invalid</Message>"
        return (
            f"<Response><Errors><Error>{error_xml}</Error></Errors><RequestID>none</RequestID></Response>",
            400,
        )

    application = create_backend_app(service)
    if service == "ec2":
        application.register_error_handler(FilterNotImplementedError, reject_filter)
    return application


def main(socket: Path, ready_file: Path) -> None:
    """Serve until terminated. Create the file ``ready_file`` once the server listens."""
    from moto.core import responses
    from moto.moto_server.werkzeug_app import DomainDispatcherApplication, MotoRequestHandler
    from werkzeug.serving import make_server

    apply_patches()
    application = DomainDispatcherApplication(_create_service_app)
    # moto rediscovers its services and operations on every request, which takes 20 % of the request time.
    application.get_backend_for_host = cache(application.get_backend_for_host)  # type: ignore[method-assign]
    function_name = "method_names_from_class"
    setattr(responses, function_name, cache(getattr(responses, function_name)))
    # Serve sequentially: requests are short, and a thread per request would double their cost.
    server = make_server(f"unix://{socket}", 0, application, request_handler=MotoRequestHandler)
    ready_file.touch()
    server.serve_forever()


if __name__ == "__main__":
    reduce_gc_frequency()
    main(Path(sys.argv[1]), Path(sys.argv[2]))
