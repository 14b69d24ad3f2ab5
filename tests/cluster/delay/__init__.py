"""The module that `--delay-peers` puts on the PYTHONPATH of real nodes."""
