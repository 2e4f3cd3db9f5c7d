"""Compare tunnel recovery on real WireGuard peers (`trials`) and in the simulator (`model`)."""
