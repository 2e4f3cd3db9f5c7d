"""Chain nodes: a file per chain, and how their messages are known."""
