"""Tests of clusters of real processes, with real sockets, disks and kill signals."""
