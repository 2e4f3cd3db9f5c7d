"""A minimal Solana, Ethereum or Tron node whose chain advances with the clock.

Start with `node`, the process entry point. `head` tracks sync progress and `calls` implements the RPCs.
"""
