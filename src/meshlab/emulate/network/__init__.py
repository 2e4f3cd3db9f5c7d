"""The emulated network: loopback TCP relays with latency, loss and partitions.

Start reading at `emulated_network`.
"""
