"""Moves and copies one file or folder through the console's jobs."""


def job_fields(kind, source, target):
    """Return the request for a job that gives `source` the whole name `target`."""
    return {"kind": kind, "keys": [source], "targets": [target]}


def run_job(client, files, kind, source, target):
    """Start a job on the bucket whose API path is `files`, and return it once it has ended."""
    job = client.ask("POST", f"{files}/jobs", job_fields(kind, source, target))["job"]
    while job["state"] == "running":
        job = client.ask("GET", f"/api/jobs/{job['id']}", wait="1")
    return job
