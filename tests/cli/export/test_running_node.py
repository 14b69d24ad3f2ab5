"""Exports through real node processes."""

import itertools
import threading

from tests.cli.export.running_node import export, running
from tests.release.dataset import MIB, noise
from tests.services.export.folders import contents, files, records
from tests.support.stored_blocks import stored_blocks

__all__ = ["running"]


def test_the_running_and_the_stopped_node_give_the_same_export(running, tmp_path):
    node, s3 = running
    objects = {"a": b"1", "a/b": noise("b", 3 * MIB), "../x": b"2", "\x1b[2J": b"3", "e": b""}
    objects |= {f"{'long/' * 190}{number}": b"%d" % number for number in range(300)}
    for key, content in objects.items():
        s3.put_object(Bucket="photos", Key=key, Body=content)
    secret = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    s3.put_object(Bucket="photos", Key="secret", Body=noise("s", 5000), **secret)
    (tmp_path / "key").write_text("k" * 32)
    options = ("--sse-c-key-file", tmp_path / "key")

    code, output = export(node, "photos", tmp_path / "online", *options)
    assert code == 0 and "through the running node" in output and "\x1b" not in output
    assert contents(tmp_path / "online") == objects | {"secret": noise("s", 5000)}
    code, output = export(node, "nothing", tmp_path / "none")
    assert code == 1 and "no bucket nothing" in output and not (tmp_path / "none").exists()
    assert "a node is running" in export(node, "photos", tmp_path / "none", "--offline")[1]

    node.stop()
    code, output = export(node, "photos", tmp_path / "offline", *options)
    assert code == 0 and "from the disks" in output and "WARNING" not in output
    assert records(tmp_path / "offline") == records(tmp_path / "online")
    assert files(tmp_path / "offline") == files(tmp_path / "online")


def test_a_block_that_is_lost_in_the_middle_fails_only_its_object(running, tmp_path):
    node, s3 = running
    s3.put_object(Bucket="photos", Key="broken", Body=noise("b", 6 * MIB + 77))
    s3.put_object(Bucket="photos", Key="whole", Body=noise("w", MIB))
    min(stored_blocks(tmp_path / "data").values(), key=lambda each: each.length).damage()
    code, output = export(node, "photos", tmp_path / "out")
    assert code == 1 and "Not exported: broken: " in output
    assert files(tmp_path / "out") == {"whole": noise("w", MIB)}


def test_every_file_is_one_whole_version_under_overwrites_and_deletes(running, tmp_path):
    node, s3 = running
    stop = threading.Event()

    def write(number):
        body = bytes([number % 251]) * (100 if number % 3 else 2 * MIB + number)
        s3.put_object(Bucket="photos", Key=f"key-{number % 8}", Body=body)
        s3.put_object(Bucket="photos", Key=f"short-lived-{number}", Body=b"x")
        s3.delete_object(Bucket="photos", Key=f"short-lived-{number - 1}")

    def keep_writing():
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(8)):
            write(number)

    for number in range(8):
        write(number)
    writer = threading.Thread(target=keep_writing)
    writer.start()
    try:
        for _ in range(3):
            code, output = export(node, "photos", tmp_path / "out")
            assert code == 0, output
            found = contents(tmp_path / "out")
            assert {f"key-{number}" for number in range(8)} <= set(found)
            assert all(len(set(content)) == 1 for content in found.values())
    finally:
        stop.set()
        writer.join()
