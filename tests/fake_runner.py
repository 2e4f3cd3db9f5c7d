"""Entry point that starts the real runner with fake operations and test-controlled crash points."""

from __future__ import annotations

import sys

from fakes import fake_operations
from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.provision.run.runner import main

if __name__ == "__main__":
    reduce_gc_frequency()
    raise SystemExit(main(sys.argv[1:], fake_operations.crash_at_boundary))
