"""Open a project, and write it back with its inputs."""
