"""Tests for garage_lite.services.export."""
