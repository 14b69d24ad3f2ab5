"""The object store itself: data model, local storage, replication and background work. It knows
nothing of HTTP, S3's wire format or the command line.

    errors      the exception hierarchy
    ids         identifiers and their partitions
    limits      resource limits and the memory budget
    ports       interfaces to the clock, randomness and the file system
    codec       canonical row serialization
    records     the stored form of the records of jobs and services
    crdt        last-writer-wins register and map
    hlc         hybrid logical clock
    home_network  which addresses belong to the home network or to a VPN
    quorum      quorum sizes
    backoff     the pause between retries
    schedule    when a job that repeats is due
    paxos       CASPaxos acceptor and proposer logic
    lease       read leases
    metrics     counters and histograms
    tracing     tracing spans
    findings    results of offline checks
    optional    constants and system calls that may be missing, with their fallbacks
    executor    thread pool for blocking work
    heap        settings of the memory allocator
    tasks       background tasks, cancellation and concurrent steps
    text/       typed input and the formatting of messages
    migrations/  converts the small records that earlier releases stored
    model/      row types: objects, uploads, buckets, access keys
    layout/     assignment of partitions to nodes
    lsm/        file formats and algorithms of the LSM tree
    block/      block format, placement, resync and scrub logic
    table/      merge rules and preconditions of the replicated tables
    sync/       digests and batches for anti-entropy
    wire/       node-to-node protocol, discovery and pairing messages
    health/     health conditions, events and remedies
    disk/       a node's local metadata and block storage
    net/        RPC, the mesh of links and LAN services
    cluster/    quorum reads and writes of rows and blocks
    store/      operations on buckets, objects, uploads and K2V items
    workers/    background workers
"""
