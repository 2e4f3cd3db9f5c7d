"""The moto server that stores the emulated AWS resources. `backend` runs it as a child process."""
