"""The `block` commands, which list and retry resync errors, show references and purge lost
blocks.
"""

from __future__ import annotations

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import Row, age, print_table, short_id
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.node import BlockVersion


async def block_errors(context: Context, api: Api) -> None:
    errors = await api.on_node(ops.ListBlockErrors(), node=context.values["node"])
    context.json.show(errors)
    rows: list[Row] = [("Hash", "RC", "Errors", "Last error", "Next try")]
    for error in errors:
        wait = error["nextTryInSecs"]
        rows.append(
            (
                error["blockHash"],
                str(error["refcount"]),
                str(error["errorCount"]),
                age(error["lastTrySecsAgo"]),
                f"in {age(wait, '')}" if wait > 0 else "in asap",
            )
        )
    print_table(rows)


async def block_retry(context: Context, api: Api) -> None:
    hashes = context.values["hash"]
    if context.values["all"] == bool(hashes):
        raise CommandFailed("Please specify block hashes or --all (not both)")
    call = ops.RetryBlockResync({"blockHashes": hashes} if hashes else {"all": True})
    done = await api.on_node(call, node=context.values["node"])
    context.json.show(done)
    print(f"{done['count']} blocks returned in queue for a retry now (check logs to see results)")


async def block_info(context: Context, api: Api) -> None:
    info = await api.on_node(ops.GetBlockInfo({"blockHash": context.values["hash"]}))
    context.json.show(info)
    print("==== BLOCK INFORMATION ====")
    print_table([("Block hash:", info["blockHash"]), ("Refcount:", str(info["refcount"]))])
    print("\n==== REFERENCES TO THIS BLOCK ====")
    rows: list[Row] = [("Status", "Version", "Bucket", "Key", "MPU")]
    rows += [_reference_row(version) for version in info["versions"]]
    print_table(rows)
    if any(one["refDeleted"] != one["versionDeleted"] for one in info["versions"]):
        print("\nThere are inconsistencies between the block_ref and the version tables.")
        print("Fix them by running `garage-lite repair block-refs`")
    if info["refcount"] != sum(not one["refDeleted"] for one in info["versions"]):
        print(
            "\nWarning: refcount does not match number of non-deleted versions, you should try"
            " `garage-lite repair block-rc`."
        )


def _reference_row(version: BlockVersion) -> Row:
    status = "deleted" if version["refDeleted"] else "active"
    shown = short_id(version["versionId"]) + _deleted(version["versionDeleted"])
    link = version["backlink"] or {}
    if "object" in link:
        user = link["object"]
        return status, shown, short_id(user["bucketId"]), user["key"]
    if "upload" in link:
        upload = link["upload"]
        name = short_id(upload["uploadId"]) + _deleted(upload.get("uploadDeleted"))
        return status, shown, short_id(upload["bucketId"] or ""), upload["key"] or "", name
    return status, shown


def _deleted(deleted: bool | None) -> str:
    return " (deleted)" if deleted else ""


async def block_purge(context: Context, api: Api) -> None:
    context.require_yes(
        "This permanently deletes every object that uses these blocks, even if a node that is"
        " offline still has them. First switch all nodes on and run `garage-lite block"
        " retry-now --all`. Pass the --yes flag to confirm block purge operation."
    )
    done = await api.on_node(ops.PurgeBlocks(context.values["hash"]))
    context.json.show(done)
    print(
        f"Purged {done['blocksPurged']} blocks: deleted {done['blockRefsPurged']} block refs,"
        f" {done['versionsDeleted']} versions, {done['objectsDeleted']} objects,"
        f" {done['uploadsDeleted']} multipart uploads"
    )
    if left := len(context.values["hash"]) - done["blocksPurged"]:
        raise CommandFailed(
            f"Blocks that still have references: {left}. See `garage-lite block info`, and run the"
            " purge again."
        )
