"""Tests for importing buckets."""
