"""Keep a test cluster running until interrupted: cd tests && python -m support.real_cluster"""

import os
import signal
from contextlib import suppress

from support.real_cluster.bootstrap import ATTACH_VARIABLE, start_cluster
from support.real_cluster.sandbox import explain_missing_support

if reason := explain_missing_support():
    raise SystemExit(f"cannot start the test cluster: {reason}")
signal.signal(signal.SIGTERM, signal.default_int_handler)
with suppress(KeyboardInterrupt), start_cluster() as cluster:
    print(f"For tests: export {ATTACH_VARIABLE}={cluster.folder}")
    print(f"For a shell: KUBECONFIG={cluster.kubeconfig} nsenter --net --target {os.getpid()}", flush=True)
    signal.pause()
