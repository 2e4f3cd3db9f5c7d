"""An emulated Solana, Ethereum or Tron blockchain node, whose block height advances with the clock.

Start with `node`, the process entry point. `head` tracks sync progress and `calls` implements the RPCs.
"""
