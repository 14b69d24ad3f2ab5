"""Signed updates. A single-file program replaces itself and survives a power failure at any point.

These files are stored next to the program `garage-lite`:

    garage-lite.update-1.2.0    a verified version, which the node may be running from
    garage-lite.update-state    the state of that update (plan.py)
    garage-lite.old             the previous version

The path `garage-lite` always holds a version that has worked on this machine. A new version is
promoted to that path only after it has run the node successfully (launcher.py). After any
interruption, the next start therefore runs a program that is known to work, and that program
decides how to continue.

    manifest    the signed manifest and the compatibility checks
    feed        the signed list of releases, and the changes of the publisher's keys
    peers       whether a release would cut this node off from a peer
    freshness   recognizes a list that is old or has expired
    key         the public keys that verify updates, and the address of releases
    settings    the owner's choice about automatic updates
    sources     reads an update from a file, a directory or an HTTPS URL
    url_stream  reads a URL like a file
    install     download, promotion and cleanup of version files
    plan        the update state machine and its record
    launcher    runs a new version on trial and rolls back if it fails
    trial       tells the new version when its update is final
    program     how this program is installed, and which node runs from it
    package     stages a Debian package for the privileged service
"""
