"""Contract tests: one suite per interface, run on its real and its simulated implementation."""
