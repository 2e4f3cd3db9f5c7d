"""Text for users: safe display of untrusted text, suggestions for wrong names, and the debug log."""
