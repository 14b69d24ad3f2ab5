"""Benchmarks that compare a node's resource use with its targets. Run manually, never in CI."""
