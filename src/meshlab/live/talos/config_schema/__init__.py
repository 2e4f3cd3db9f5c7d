"""What each minor release of Talos takes as a machine configuration."""
