"""The framework that runs background workers and long jobs. It does not know what they do.

runner      starts and stops workers and jobs, tracks their status and backs off after errors
job         one run of a long job: cancellation, checkpoints and the outcome
job_files   JSON files, and the store that keeps the records of jobs in them
scheduler   starts jobs when they are due
lazy        loads a service on first use
variables   worker settings that can be changed at run time
repair      the scan, recheck and fix loop of operator-initiated repairs
"""
