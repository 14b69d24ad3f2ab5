"""Tests of locations, backends, generations and verification, without a node."""
