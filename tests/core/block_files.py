"""Stores blocks as 0.1.0 (data format 1) did, with a file for each. No node writes that form."""

from __future__ import annotations

import re
from dataclasses import replace

import zstandard

from garage_lite.core.block.placement import slice_of
from garage_lite.core.disk.fs.atomic import read_file, replace_whole, write_and_rename
from garage_lite.core.lsm.manifest import decode_manifest, encode_manifest

MARKER = "garage-lite-marker"


def write_block_file(files, directory, block, content, *, compress=False):
    """Write a block's file atomically and durably, and return its path."""
    name, frame = block.hex(), zstandard.compress(content)
    if compress and len(frame) < 0.9 * len(content):
        name, content = f"{name}.zst", frame
    folder = f"{directory}/{name[:2]}"
    leaf = f"{folder}/{name[2:4]}"
    write_and_rename(files, f"{directory}/tmp/block", content)
    files.make_directory(leaf)
    files.rename(f"{directory}/tmp/block", f"{leaf}/{name}")
    for each in (leaf, folder, directory):
        files.sync_directory(each)
    return f"{leaf}/{name}"


async def put_files(store, blocks, *, compress):
    """Like `put_batch`, but give each block a file in its primary directory, behind the store."""
    io, store.unindexed.may_exist = store.context.io, True
    for block, parts in blocks:
        directory = io.directories[io.placement.primary[slice_of(block)]]
        content = b"".join(parts)
        write_block_file(store.disks.files, directory.path, block, content, compress=compress)


def marker_format(files, directory):
    return int(re.search(rb"\nformat (\d+)\n", read_file(files, f"{directory}/{MARKER}"))[1])


def manifest_format(files, metalog):
    return decode_manifest(read_file(files, f"{metalog}/manifest")).format


def lower_marker(files, directory):
    """Give a data directory's marker the format 1."""
    marker = read_file(files, f"{directory}/{MARKER}")
    replace_whole(files, directory, MARKER, re.sub(rb"\nformat \d+\n", b"\nformat 1\n", marker))


def lower_manifest(files, metalog):
    """Give a closed metadata store the format 1."""
    manifest = decode_manifest(read_file(files, f"{metalog}/manifest"))
    for name in ("manifest", "manifest.copy"):
        replace_whole(files, metalog, name, encode_manifest(replace(manifest, format=1)))
