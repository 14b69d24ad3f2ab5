"""What the board does at once.

Each activity is a generator. It yields once when it is set up, and then after each round the number
of bytes whose content it has verified. No request is repeated after an error. Rounds replace the
objects of earlier ones, so the amount of live data stays the same.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.parse import urlencode

from garage_lite.core.model.thumbnail_images import is_whole_jpeg
from tests.board.nodes import listed, verified
from tests.notifications.receiver import receiver
from tests.support.thumbnail_service import photo
from tests.support.waiting import until
from tests.web.console.dav.client import basic, lock_body

MIB = 1 << 20
eventually = partial(until, seconds=1000, pause=1)


def new_files(*sizes):
    return {f"file-{number}": os.urandom(size) for number, size in enumerate(sizes)}


def fetch(connection, method, target, headers, body=None):
    connection.request(method, target, body, headers)
    response = connection.getresponse()
    content = response.read()
    assert response.status < 300, (method, target, response.status, content[:500])
    return content


def credentials(peer):
    return {
        "accessKeyId": peer.key.access_key,
        "secretAccessKey": peer.key.secret_key,
        "caCertificate": peer.certificate.read_text(),
    }


def small_objects(board, _):
    """PUT, GET, LIST and DELETE on one connection that stays open."""
    board.create_bucket("small")
    yield
    with board.s3("small") as call:
        for number in itertools.count():
            files = {f"{number}/{size}": os.urandom(size) for size in (0, 500, 3000, 9000, 60_000)}
            for key, content in files.items():
                call("PUT", key, body=content)
            assert listed(call) == sorted(files)
            size = sum(verified(call("GET", key).body, files[key]) for key in files)
            for key in files:
                call("DELETE", key)
            yield size


def large_objects(board, _):
    """A multipart upload and its download."""
    board.create_bucket("large")
    yield
    while True:
        parts, entries = (os.urandom(8 * MIB), os.urandom(4 * MIB)), ""
        with board.s3("large") as call:
            started = call("POST", "video", query="uploads=").body.decode()
            upload = urlencode({"uploadId": re.search("<UploadId>(.*?)<", started)[1]})
            for number, part in enumerate(parts, 1):
                reply = call("PUT", "video", query=f"partNumber={number}&{upload}", body=part)
                etag = reply.headers["etag"]
                entries += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            document = f"<CompleteMultipartUpload>{entries}</CompleteMultipartUpload>"
            call("POST", "video", query=upload, body=document.encode())
        yield board.check("large", {"video": b"".join(parts)})


def website(board, _):
    """A new visitor loads a page and its pictures."""
    access = {"websiteAccess": {"enabled": True, "indexDocument": "index.html"}}
    board.asked(f"UpdateBucket?id={board.create_bucket('site')}", access)
    files = {"index.html": b"<p>Welcome</p>" * 500, **new_files(2000, 30_000, 200_000)}
    board.store("site", files)
    host = {"Host": "site.web.localhost"}
    yield
    while True:
        with contextlib.closing(board.connect(board.web_port)) as connection:
            size = sum(
                verified(fetch(connection, "GET", f"/{key.removesuffix('index.html')}", host), body)
                for key, body in files.items()
            )
        yield size


def console(board, _):
    """The owner logs in, looks at the dashboard, and uploads and downloads a file."""
    objects, headers = f"/api/objects/{board.create_bucket('console')}", board.log_in()
    yield
    for number in itertools.count():
        if number % 10 == 1:  # Hashing the password takes more memory than any other request.
            headers = board.log_in()
        with contextlib.closing(board.connect(board.console_port)) as connection:
            get = partial(fetch, connection, "GET", headers=headers)
            assert b"Garage Lite" in get("/")
            assert json.loads(get("/v2/GetClusterHealth"))["status"] == "healthy"
            for path in ("/api/alerts", "/api/history", "/api/audit", "/v2/ListBuckets"):
                assert json.loads(get(path)), path
            content = os.urandom(200_000 + number)
            fetch(connection, "PUT", f"{objects}/content?key=photo", headers, content)
            assert [each["size"] for each in json.loads(get(objects))["objects"]] == [len(content)]
            size = verified(get(f"{objects}/content?key=photo"), content)
        yield size


def drive(board, _):
    """A laptop lists a folder, copies a video into it, and saves a locked document by renaming."""
    board.create_bucket("drive")
    board.store("drive", notes := new_files(*[100] * 200))
    login = {"Authorization": basic(board.key.access_key, board.key.secret_key)}

    def call(method, name, body=None, **headers):
        with contextlib.closing(board.connect(board.console_port)) as connection:
            return fetch(connection, method, f"/dav/drive/{name}", login | headers, body)

    yield
    while True:
        files = {"video.mp4": os.urandom(8 * MIB), "letter.odt": os.urandom(100_000)}
        call("PUT", "video.mp4", files["video.mp4"])
        lock = call("LOCK", "letter.odt", lock_body()).decode()
        token, letter = re.search(r"locktoken><\w+:href>([^<]+)", lock)[1], "/dav/drive/letter.odt"
        call("PUT", "letter.tmp", files["letter.odt"])
        call("MOVE", "letter.tmp", Destination=letter, If=f"<{letter}> (<{token}>)")
        call("UNLOCK", "letter.odt", **{"Lock-Token": f"<{token}>"})
        listing = call("PROPFIND", "", Depth="1").decode()
        assert re.findall("href>/dav/drive/([^<]+)", listing) == sorted(notes | files)
        yield sum(verified(call("GET", name), content) for name, content in files.items())


def thumbnails(board, _):
    """A phone stores photos of 12 megapixels, and a browser asks for their thumbnails together."""
    objects, headers = f"/api/objects/{board.create_bucket('photos')}", board.log_in()
    kinds = {kind: photo(4000, 3000, f".{kind}[strip]") for kind in ("jpg", "heic")}

    def get(path):
        with contextlib.closing(board.connect(board.console_port)) as connection:
            return fetch(connection, "GET", objects + path, headers)

    def tile(entry):
        query = urlencode({name: entry[name] for name in ("key", "content")})
        assert is_whole_jpeg(image := get(f"/thumbnail?{query}"), 400)
        return verified(get(f"/thumbnail?{query}"), image)

    yield
    while True:
        # An empty box of HEIF, which JPEG ignores too, gives each file a real photo's size.
        names, padding = ("1.jpg", "2.jpg", "3.heic"), (2 * MIB + 8).to_bytes(4) + b"free"
        board.store("photos", {n: kinds[n[2:]] + padding + os.urandom(2 * MIB) for n in names})
        runs = board.thumbnail_service.runs
        with ThreadPoolExecutor(len(names)) as pool:
            size = sum(pool.map(tile, json.loads(get(""))["objects"]))
        assert board.thumbnail_service.runs - runs == len(names), "each is made once, and kept"
        yield size


def notifications(board, _):
    """A webhook learns the key and the ETag of each new object."""
    with receiver() as hook:
        board.asked("SetNotificationTarget", {"name": "hook", "url": hook.url})
        rule = {"target": "hook", "events": ["s3:ObjectCreated:*"]}
        board.asked("AddNotificationRule", {"bucketId": board.create_bucket("inbox"), **rule})

        def has_reported(files):
            objects = [each["s3"]["object"] for each in hook.records]
            expected = {(key, hashlib.md5(body).hexdigest()) for key, body in files.items()}
            return expected <= {(each["key"], each["eTag"]) for each in objects}

        yield
        while True:
            files = new_files(1000, 2000, 10_000)
            board.store("inbox", files)
            eventually(partial(has_reported, files))
            hook.records.clear()
            yield board.check("inbox", files)


def importing(board, peer):
    for node in (board, peer):
        node.create_bucket("imported")
    request = {"url": peer.endpoint, "buckets": ["imported"], "overwrite": True}
    yield
    while True:
        files = new_files(3 * MIB, *[1000, 50_000] * 10)
        peer.store("imported", files)
        started = board.asked("StartImport", request | credentials(peer))
        job = ended(partial(board.asked, f"GetImport?id={started['id']}"))
        assert job["complete"] and job["counts"]["copied"] == len(files), job
        yield board.check("imported", files)


def ended(read_job):
    job = eventually(lambda: (job := read_job())["state"] != "running" and job)
    assert job["state"] == "finished", job
    return job


def mirror(board, peer):
    peer.create_bucket("mirrored")
    request = {"bucketId": board.create_bucket("mirrored"), "url": f"{peer.endpoint}/mirrored"}
    board.asked("CreateMirror", {"name": "copy", **request, **credentials(peer)})

    def run_after(previous):
        (found,) = board.asked("ListMirrors")["mirrors"]
        assert found["state"] != "failed", found
        return found["state"] == "ok" and found["lastRun"] != previous and found["lastRun"]

    run = eventually(partial(run_after, None))
    yield
    while True:
        files = new_files(3 * MIB, *[1000, 50_000] * 10)
        board.store("mirrored", files)
        board.asked("StartMirror", {"name": "copy"})
        run = eventually(partial(run_after, run))
        assert not run["failures"], run
        yield peer.check("mirrored", files)


def backup(board, peer):
    """The whole node is backed up to a friend. Then files are deleted, and restored from there."""
    bucket, where = board.create_bucket("documents"), {"destination": "friend:ben"}
    invitation = peer.asked("InviteFriend", {"name": "anna", "space": 20 * 10**9})
    board.asked("AddFriend", {"code": invitation["code"], "name": "ben"})
    board.asked("SetBackupSchedule", {**where, "passphrase": "chosen by the owner"})

    def made_after(previous):
        (found,) = board.asked("GetBackupStatus")["destinations"]
        assert not found["lastError"] and not (found["lastVerification"] or {}).get("error"), found
        made = (found["lastGood"] or {}).get("madeAt")
        return found["state"] == "idle" and made != previous and made

    def restore(started):
        jobs = board.asked(f"ListBackupRestores?bucketId={bucket}")
        return next(job for job in jobs if job["id"] == started["id"])

    made = eventually(partial(made_after, None))
    yield
    while True:
        files = new_files(2 * MIB, 1000, 50_000)
        board.store("documents", files)
        board.asked(f"StartBackup?{urlencode(where)}", {})
        made = eventually(partial(made_after, made))
        with board.s3("documents") as call:
            for key in files:
                call("DELETE", key)
        request = {**where, "bucket": "documents", "bucketId": bucket}
        ended(partial(restore, board.asked("RestoreFromBackup", request)))
        yield board.check("documents", files)


def scrub(board, _):
    """A whole scrub finds no damage, and files that never change are still intact."""
    board.create_bucket("archive")
    files = new_files(4 * MIB, 1000, 50_000)
    board.store("archive", files)
    # With the default pauses, few scrubs would end during the test.
    board.asked_itself("SetWorkerVariable", {"variable": "scrub-tranquility", "value": "1"})

    def completed_after(previous):
        variables = board.asked_itself("GetWorkerVariable", {})
        assert variables["scrub-corruptions_detected"] == "0"
        return variables["scrub-last-completed"] != previous and variables["scrub-last-completed"]

    completed = completed_after(None)
    yield
    while True:
        board.asked_itself("LaunchRepairOperation", {"repairType": {"scrub": "start"}})
        completed = eventually(partial(completed_after, completed))
        yield board.check("archive", files)


PAUSE_SECONDS = {
    small_objects: 0.2,
    large_objects: 10,
    website: 0.5,
    console: 3,
    drive: 10,
    thumbnails: 10,
    notifications: 1,
    importing: 5,
    mirror: 5,
    backup: 5,
    scrub: 5,
}
"""Every activity, with its pause between two rounds."""
