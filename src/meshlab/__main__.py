"""The entry point. It handles Ctrl-C without a traceback, even while the CLI is still being imported."""

from __future__ import annotations

import sys

from meshlab.gc_tuning import reduce_gc_frequency


def main() -> None:
    """Run the command line."""
    reduce_gc_frequency()
    try:
        from meshlab.cli import main as run

        run()
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        sys.exit(130)


if __name__ == "__main__":
    main()
