"""Tests that acknowledged writes survive any failure of the process."""
