"""Tests of the configuration, and of the sizes, durations and other values that people type."""
