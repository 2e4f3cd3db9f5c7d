"""Write a topology as a spec, or apply its changes to an existing file. Start with `write`."""
