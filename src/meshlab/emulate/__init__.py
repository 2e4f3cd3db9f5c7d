"""The emulated cluster: real processes and wire-compatible services on the loopback addresses of one host.

Start reading at `lifecycle`, which starts and stops the `supervisor` process. The supervisor runs a
`cluster.EmulatedCluster`, which connects the emulators in the subpackages. The CLI calls this target
``embedded``.
"""

from meshlab.base.environment.extras import require_modules

require_modules("psutil")
