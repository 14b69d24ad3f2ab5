"""Round-trip tests that run real S3 clients against a real node, in their typical use."""
