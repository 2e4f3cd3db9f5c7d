"""Run an emulated blockchain node, which saves its block height in a data directory and serves common RPCs.

``python -m meshlab.emulate.pods.chain.node --chain solana --data DIR --listen 127.0.0.1:8899``
"""

import argparse
import contextlib
import signal
import socket
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from meshlab.emulate.network.sockets import create_listening_socket
from meshlab.emulate.pods.chain.head import HeadTracker
from meshlab.emulate.pods.chain.table import (
    EMULATED_CHAINS,
    handle_request,
)

_SAVE_INTERVAL_S = 0.5
_CONSENSUS_TIMEOUT_S = 30.0
"""An execution client stalls this long after its consensus client's last heartbeat."""
_MAX_BODY_BYTES = 1 << 20


class _ChainServer(ThreadingHTTPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, listen: tuple[str, int], head: HeadTracker) -> None:
        super().__init__(listen, _ChainRequestHandler, bind_and_activate=False)
        self.socket.close()
        self.socket = create_listening_socket(*listen, backlog=self.request_queue_size)
        self.server_name, self.server_port = self.socket.getsockname()
        self.head = head
        self.lock = threading.Lock()

    def get_request(self) -> tuple[socket.socket, tuple[str, int]]:
        connection, peer = self.socket.accept()
        connection.setblocking(True)  # on some systems it inherits the listener's non-blocking mode
        return connection, peer


class _ChainRequestHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: _ChainServer

    def do_GET(self) -> None:
        self._serve("GET", b"")

    def do_POST(self) -> None:
        size = int(self.headers.get("Content-Length") or 0)
        if size > _MAX_BODY_BYTES:
            self.close_connection = True
            self._reply(413, "text/plain", b"request too large")
            return
        self._serve("POST", self.rfile.read(size))

    def _serve(self, method: str, body: bytes) -> None:
        with self.server.lock:
            sync_state = self.server.head.advance()
        self._reply(*handle_request(sync_state, method, self.path, body))

    def _reply(self, status: int, content_type: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged: probes would fill the log."""


def _log(chain: str, text: str) -> None:
    print(time.strftime(EMULATED_CHAINS[chain].log_prefix, time.gmtime()) + text, flush=True)


def _is_consensus_alive(file: Path | None) -> bool:
    """Return whether the consensus client touched its heartbeat file recently, or True if none is needed."""
    if file is None:
        return True
    try:
        return time.time() - file.stat().st_mtime < _CONSENSUS_TIMEOUT_S
    except FileNotFoundError:
        return False


def run(
    chain: str,
    data: Path,
    listen: tuple[str, int],
    speed: float = 1.0,
    *,
    leads: Path | None = None,
    led_by: Path | None = None,
    network_id: str = "",
) -> None:
    """Run a node until SIGTERM or SIGINT, then save its head and exit.

    SIGUSR1 halts block production and SIGUSR2 resumes it. A heartbeat file emulates the Engine API: a consensus
    client touches `leads`, and an execution client watches `led_by`.
    """
    head = HeadTracker(
        EMULATED_CHAINS[chain].parameters,
        data,
        speed=speed,
        has_consensus=lambda: _is_consensus_alive(led_by),
        network_id=network_id,
    )
    node = _ChainServer(listen, head)
    stop = threading.Event()
    for signum in (signal.SIGTERM, signal.SIGINT):
        signal.signal(signum, lambda *_: stop.set())
    for signum in (signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(signum, lambda number, _: head.halt(number == signal.SIGUSR1))
    threading.Thread(target=node.serve_forever, kwargs={"poll_interval": 0.1}, daemon=True).start()
    start = head.advance()
    _log(
        chain,
        f"{chain} node: head {start.head}, {start.behind} behind, listens on {listen[0]}:{node.server_port}",
    )
    previous_state = ""
    while not stop.wait(_SAVE_INTERVAL_S):
        with node.lock:
            sync_state = head.advance()
            head.save(clean=False)
        if leads is not None:
            leads.touch()
        if not sync_state.has_consensus:
            state = "no consensus client, no new head"
        elif sync_state.healthy:
            state = "healthy"
        elif sync_state.following:
            state = "catching up"
        else:
            state = "starting"
        if state != previous_state:
            _log(chain, f"{state}: head {sync_state.head}, tip {sync_state.tip}, {sync_state.behind} behind")
            previous_state = state
    node.shutdown()
    with node.lock:
        head.save(clean=True)
    _log(chain, f"stopped in order at {head.advance().head}")


def main(argv: list[str] | None = None) -> int:
    """Parse the command line, run a node and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m meshlab.emulate.pods.chain.node", description=__doc__)
    parser.add_argument("--chain", choices=sorted(EMULATED_CHAINS), required=True)
    parser.add_argument("--data", type=Path, required=True, help="data directory; created if missing")
    parser.add_argument("--listen", default="127.0.0.1:0", metavar="HOST:PORT")
    parser.add_argument("--speed", type=float, default=1.0, help="speed-up factor for startup and sync")
    parser.add_argument("--leads", type=Path, metavar="FILE", help="file shared with the execution client")
    parser.add_argument("--led-by", type=Path, metavar="FILE", help="file shared with the consensus client")
    parser.add_argument("--network-id", default="", help="ID of a network other than mainnet")
    args = parser.parse_args(argv)
    host, _, port = args.listen.rpartition(":")
    if not host or not port.isdecimal():
        parser.error(f"--listen must be HOST:PORT, got {args.listen!r}")
    if args.speed <= 0:
        parser.error("--speed must be above 0")
    try:
        run(
            args.chain,
            args.data,
            (host, int(port)),
            args.speed,
            leads=args.leads,
            led_by=args.led_by,
            network_id=args.network_id,
        )
    except (OSError, ValueError) as error:
        print(f"{args.chain} node cannot run: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
