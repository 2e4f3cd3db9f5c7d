"""Parse the output of diagnostic commands, which rarely has timestamps. Start at `reader`."""
