"""Modules that tests in several folders share, and the tests of those modules.

Running a node:
process             a real node in its own process
node_fixtures       that node as the fixture `node`
node_settings       a node's configuration
forked_starts       a cheaper start of that process
volume_process      a real node in a volume, as in the container image
sparse_python       a real node on a Python without its optional parts

Using a node:
objects             writes and reads without the web layer
sigv4               a client that signs S3 requests
mass_changes        changes to many files
stored_blocks       finding and damaging blocks on disk
foreign_entries     what other programs leave in a directory
thumbnail_images    small images with valid headers
thumbnail_service   real photos, and a stand-in for the thumbnail service
waiting             waiting for a condition

Running the tests:
tiers               which tests run when
requirements        tests that need a program, root or the git history
seeds               other seeds for the random tests
host_network        a lock on this machine's IP addresses
memory_limit        the limit on a pytest worker's memory
timing              the record of each test's time

Generating documents:
reference           the manual's lists of commands, settings, operations and metrics
openapi             the OpenAPI document

Finding the tests of a property:
invariants          the invariants of a node and of a cluster
known_faults        the faults of Garage that this program avoids
"""
