"""Starts a file restore on a simulated node."""

from garage_lite.core.workers.bucket_jobs import BucketJobs, JobServices
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.services.backup.files.job import NodeFileRestore
from garage_lite.services.backup.files.request import FileRequest
from tests.services.backup.schedules import FRIEND


async def jobs_of(running):
    node, host = running.node, running.host
    store = node.catalog, node.listing, node.objects, node.copies, node.uploads
    services = JobServices(*store, host.clock, host.entropy)
    files = JobFiles(host.files, "/node/meta/bucket-jobs")
    return await BucketJobs(services, node.workers.runner, files).load()


async def start(running, target, address=FRIEND, prefix="", overwrite=False):
    jobs, request = (
        await jobs_of(running),
        FileRequest(address, None, "photos", prefix, False, overwrite),
    )
    job = NodeFileRestore(running.service, jobs.services, target, request)
    jobs.start(job)
    return job
