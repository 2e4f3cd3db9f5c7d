"""The emulated network: loopback TCP relays with latency, loss, rate limits and partitions.

Start reading at `fabric`.
"""
