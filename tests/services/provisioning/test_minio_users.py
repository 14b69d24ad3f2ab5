"""Tests `import --users` with a real archive, against the responses of the MinIO that wrote it."""

import json

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.services.provisioning.minio_archive import read_archive
from tests.cluster.processes import start_together
from tests.services.provisioning.minio_requests import (
    HERE,
    ROOT,
    USERS,
    archive,
    client,
    iam_parts,
    make_folders,
    statuses,
)
from tests.support.process import NodeProcess


@pytest.fixture
def nodes(tmp_path_factory, monkeypatch):
    """A node that stands in for MinIO's buckets, and an empty one."""
    both = [NodeProcess(tmp_path_factory.mktemp("node")) for _ in range(2)]
    monkeypatch.setenv("SOURCE_ACCESS_KEY_ID", ROOT[0])
    monkeypatch.setenv("SOURCE_SECRET_ACCESS_KEY", ROOT[1])
    try:
        start_together(both)
        for each in both:
            each.lay_out()
        both[0].asked("ImportKey", {"accessKeyId": ROOT[0], "secretAccessKey": ROOT[1]})
        both[0].asked(f"UpdateKey?id={ROOT[0]}", {"allow": {"createBucket": True}})
        make_folders(both[0].endpoint)
        yield both
    finally:
        for each in both:
            each.kill()


def run_import(source, node, parts, *options):
    (file := node.directory / "iam.zip").write_bytes(archive(parts))
    return node.cli("import", source.endpoint, "--users", str(file), *options, timeout=120)


@pytest.mark.tier("slow")
def test_each_user_can_do_what_it_could_in_minio(nodes):
    source, node = nodes
    assert "No access key has" not in run_import(source, node, iam_parts())
    node.cli("bucket", "compatibility", "site", "--anonymous-policy", "on")  # as from real MinIO
    recorded = (HERE / "minio_statuses.txt").read_text().splitlines()
    differences = [
        (old.split()[0], user, there, here)
        for old, new in zip(recorded, statuses(node.endpoint), strict=True)
        for user, there, here in zip(USERS.split(), old.split()[1:], new.split()[1:], strict=True)
        if there != here and not (there == "403" and here in ("404", "409"))
    ]
    assert differences == [("app/secret/:put-if-match", "bob", "ok", "403")]
    node.asked("UpdateAccount", {"name": "bob", "disabled": True})
    parts = iam_parts()
    assert "Nothing was changed" in run_import(source, node, parts)
    report = json.loads(run_import(source, node, parts, "--json"))
    assert report["complete"] and report["users"]["changes"] == report["users"]["problems"] == []
    del parts["users"]["erin"]
    denial = {"Effect": "Deny", "Action": ["s3:GetObjectVersion"], "Resource": ["arn:aws:s3:::*"]}
    parts["svcaccts"]["root-reader"]["sessionPolicy"]["Statement"].append(denial)
    output = run_import(source, node, parts)
    assert "bob stays disabled" in output and "erin is not in this file" in output
    with client(node.endpoint, "root-reader") as reader, client(node.endpoint, "admin") as admin:
        assert reader.call("GET", "app", "data/file").status == 403
        assert admin.call("PUT", "later", extra={"x-amz-acl": "public-read"}).status == 200
    assert "publicAccess" not in node.asked("GetBucketInfo?globalAlias=later")


@pytest.mark.tier("medium")
def test_users_get_nothing_that_was_here_before(nodes):
    source, node = nodes
    node.asked("CreateBucket", {"globalAlias": "private"})
    node.asked("CreateAccount", {"name": "Alice", "administrator": True})
    for _ in range(2):
        with pytest.raises(AssertionError, match="Another account is named Alice"):
            run_import(source, node, iam_parts())
        for user, own in (("admin", 200), ("root-app", 200), ("alice", 403), ("alice-phone", 403)):
            with client(node.endpoint, user) as link:
                assert [link.call("GET", name).status for name in ("app", "private")] == [own, 403]


def test_what_is_not_supported_gives_less_access_and_is_reported():
    parts = iam_parts()
    for statement in parts["policies"]["app"]["Statement"]:
        statement["Condition"] = {"StringEquals": {"ldap:user": ["x"]}}
    del parts["group_mappings"]["family"]
    found = read_archive(archive(parts, "unpacked\\iam-assets"), ("erin", "erin-secret-key"))
    (denial,) = next(user.policy for user in found.users if user.account == "bob")
    assert denial["Effect"] == "Deny" and "Condition" not in denial
    assert not found.keys and len(found.problems) == 4


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"{}",
        archive({"users": {}}),
        archive(iam_parts() | {"users": [1]}),
        archive(iam_parts())[:-40],
    ],
    ids=["empty", "json", "incomplete", "malformed", "cut"],
)
def test_another_file_is_refused(content):
    with pytest.raises(InvalidArgument, match="mc admin cluster iam export"):
        read_archive(content, ROOT)
