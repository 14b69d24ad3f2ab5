"""The setup wizard: from a box that nobody has claimed to its first stored object."""
