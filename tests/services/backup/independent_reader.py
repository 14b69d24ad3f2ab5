"""Reads objects from a backup as the manual's page "Backup format" says.

It imports nothing from Garage Lite, so a change of the format that the page lacks fails a test.
"""

import base64
import contextlib
import json
import struct

import msgpack
import zstandard
from blake3 import blake3
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id
from nacl.secret import SecretBox

DAMAGE = (ValueError, LookupError, CryptoError, zstandard.ZstdError, struct.error)


def _check(is_intact):
    if not is_intact:
        raise ValueError("the file is damaged")


class Reader:
    """Reading an object that has lost a blob raises KeyError."""

    def __init__(self, files, passphrase=None, generation=0):
        """`files` maps the relative path of each file of the backup to its content."""
        roots, self.name_key, self.pack_key = [], bytes(32), None
        for name in ("garage-lite-backup", "garage-lite-backup.copy"):
            with contextlib.suppress(*DAMAGE):
                roots.append(self._read_root(files[name], passphrase))
        if not roots:
            self._read_root(files["garage-lite-backup.key"], passphrase)
        self.blobs, self.metadata = {}, []
        for path, data in files.items():
            if path.startswith("packs/"):
                with contextlib.suppress(*DAMAGE):
                    self._read_pack(bytes.fromhex(path.rpartition("/")[2]), data)
        root = max(roots or self._roots_in_manifests(), key=lambda each: each["sequence"])
        pieces = root["generations"][generation]["manifest"]
        _, tables = msgpack.unpackb(b"".join(self.blobs[bytes.fromhex(each)] for each in pieces))
        self.tables = dict(tables)

    def _read_root(self, data, passphrase):
        lines = data.splitlines(keepends=True)
        checksum = lines.pop(3).split()[1]
        _check(checksum.decode() == blake3(b"".join(lines)).hexdigest())
        assert lines[:2] == [b"garage-lite backup\n", b"format 2\n"]
        if lines[2] == b"encryption none\n":
            return json.loads(lines[3])
        _, _, passes, kib, salt, key = lines[2].decode().split()
        cost = int(passes), int(kib) * 1024
        derived = argon2id.kdf(32, passphrase.encode(), bytes.fromhex(salt), *cost)
        master = SecretBox(derived).decrypt(bytes.fromhex(key))
        root_key, self.pack_key, self.name_key = (
            blake3(word, key=master).digest() for word in (b"root", b"content", b"names")
        )
        return json.loads(SecretBox(root_key).decrypt(base64.b64decode(lines[3])))

    def _roots_in_manifests(self):
        for digest in self.metadata:
            match msgpack.unpackb(self.blobs[digest]):
                case [{"root": text}, _]:
                    root = json.loads(text)
                    root["generations"][0]["manifest"] = [digest.hex()]
                    yield root

    def _read_pack(self, name, data):
        """This gives up at the first damage. Another pack may have the remaining blobs."""
        if self.pack_key:
            box, boxes = SecretBox(self.pack_key), range(0, len(data), 65_552)
            data = b"".join(
                box.decrypt(data[at : at + 65_552], name[:16] + struct.pack("<Q", number))
                for number, at in enumerate(boxes)
            )
        contents = data[-4 - int.from_bytes(data[-4:], "little") : -4]
        _check(blake3(contents, key=self.name_key).digest() == name)
        offset = 0
        for digest, length, compressed in struct.iter_unpack("<32sIB", contents[17:]):
            stored = data[offset : offset + length]
            content = zstandard.decompress(stored) if compressed else stored
            _check(blake3(content).digest() == digest)
            self.blobs[digest] = content
            self.metadata += [digest] * (contents[0] == 1)
            offset += length

    def rows(self, table, prefix):
        """Yield the rest of the key and the value of each row that has this prefix."""
        for _, base, changes in self.tables.get(table, ()):
            rows = dict(msgpack.unpackb(self.blobs[base]))
            rows.update(msgpack.unpackb(self.blobs[changes]) if changes else ())
            for key, value in sorted(rows.items()):
                if value is not None and key[2:].startswith(prefix):
                    data = value if isinstance(value, bytes) else self.blobs[value[0]]
                    yield key[2:], data if table == 17 else msgpack.unpackb(data)

    def _blocks(self, bucket, data_id):
        hashes = b"".join(row[2] for _, row in self.rows(20, bucket + data_id))
        return b"".join(self.blobs[hashes[at : at + 32]] for at in range(0, len(hashes), 32))

    def read(self, bucket_name, object_key):
        """Return the content of an object's current version, or None if it has none."""
        bucket = dict(self.rows(2, b""))[bucket_name][2]
        prefix = bucket + object_key.replace(b"\0", b"\0\xff") + b"\0\1"
        for key, (_, kind, _, _, etag, _, flags, *_) in self.rows(16, prefix):
            version = bytes(byte ^ 0xFF for byte in key[-16:])
            if kind == 0:
                return None
            if kind == 1:
                return next(self.rows(17, bucket + version))[1]
            if kind == 2:
                return self._blocks(bucket, version)
            start = bucket + version + (b"\xff" + etag if flags & 32 else b"")
            lists = [row[1] for key, row in self.rows(21, start) if len(key) == len(start) + 8]
            return b"".join(self._blocks(bucket, part[1]) for parts in lists for part in parts)
        return None
