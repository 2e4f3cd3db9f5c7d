"""An emulated blockchain node, whose block height advances with the clock.

Start with `node`, the process entry point. `head` tracks sync progress. A module named after a chain defines
its `CHAIN`: the RPCs and the behaviour of its clients.
"""
