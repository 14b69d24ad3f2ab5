"""The test suite. Its tree mirrors that of garage_lite; see "Test it" in the README."""
