"""The privileged service (`garage-lite caretaker`), which is the only part of an appliance that
runs as root, and the client through which a node calls it.

    protocol      the allowed operations and the validation of their arguments
    client        the node's client
    server        accepts, authorizes and dispatches requests on a Unix socket
    disks         lists, formats and mounts disks
    volumes       mounts file systems for backups and restores
    import_disks  mounts a USB disk for an import
    folder_reader reads that disk, or the folder of `garage-lite import`, for the node
    smart         reads a drive's SMART report
    file_systems  checks a file system that has failed, and mounts it again
    host          clock, Wi-Fi and power
    web_ports     binds a socket of the node to port 80 or 443
    upgrade       installs a signed Debian package
    commands      interface to the system's commands and files
"""
