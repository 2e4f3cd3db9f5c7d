"""Injection and healing of faults in the emulated cluster. Start reading at `injector`."""
