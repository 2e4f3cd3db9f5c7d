"""Rules about the ways between machines: mesh, NAT, packet sizes."""
