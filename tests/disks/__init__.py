"""Tests of disks that fail, hang, fill up or vanish, and the means to make them do so."""
