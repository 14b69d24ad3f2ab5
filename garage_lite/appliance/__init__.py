"""Runs a machine that starts without a configuration and is set up in the browser. The CLI also
uses `join` and `restore`.

    main              starts the console, and the node once it is configured
    console_addresses the console's ports, and when port 80 is one of them
    setup_notice      publishes the setup code until the appliance is claimed
    card              the setup code on the memory card
    data_locations    suggests and tests directories for the node's data
    settings          changes the node's addresses and data disks for the console
    disk_watch        starts the node when its disk appears, and exits when that disk is gone
    alerts            alerts that the appliance sends by itself, also while its node does not run
    outages           decides when the node counts as out of service
    offline_jobs      repairs the node's files before the node starts
    disk_job          replaces or removes a disk, step by step
    disk_plan         what that involves, and how garage.toml changes
    disk_checks       what is checked before it begins
    disk_room         the room that it needs
    metadata_copy     copies the metadata to another disk, also from a failing one
    remounts          has a file system that failed checked and mounted again
    config_edit       changes one setting in the text of garage.toml
    mdns              advertises the node and finds its peers on the local network
    join              joins a cluster with an invitation
    role              gives a new node its role in the layout
    restore           restores a node's identity from its recovery kit
    card_copy         keeps a copy of the card's settings on the node's disk
    old_disk          continues a node from its disk with a new card
    old_data          tracks the data that "Set up again" sets aside, and deletes it on request
    old_folders       moves, measures and deletes its folders
    known_disks       mounts the node's disks that this card has never mounted
    backup_search     finds backups on the machine's disks
    backup_restore    restores a backup for the wizard
"""
