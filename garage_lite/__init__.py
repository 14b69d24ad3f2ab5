"""Garage Lite: a self-hosted, geo-replicated S3 object store in one file.

This module defines only the version and the feature list.

    __main__       entry point of the `garage-lite` command
    node           composition root: builds, starts and stops a node's components
    logs           log formats and levels
    console_files  the names of the console's files
    system         the machine's clocks, randomness and memory
    systemd        status notification, watchdog and socket activation
    units          parsing and formatting of sizes and durations
    core/          storage engine, replication and the object store, without HTTP
    context/       a running node's store, cluster and services, for the layers above
    web/           the S3, K2V, website and Admin APIs, and the console
    config/        garage.toml, the environment and secrets
    services/      backup, export, import, mirrors and certificates
    server/        a configured node as a process
    appliance/     a node that is set up in the browser
    privileged/    the appliance's root service for disks, clock, Wi-Fi and upgrades
    outgoing/      the HTTP client, with the proxy and the private certificate authority
    updates/       signed updates with rollback
    cli/           the command-line interface
"""

__version__ = "0.7.0"

FEATURES = ("consul-discovery", "journald", "k2v", "kubernetes-discovery", "metrics", "syslog")
"""The optional features that this build has, under Garage's names for them."""
