"""Background workers that keep this node's blocks consistent with the block references and the
layout.

    resync           fetches missing blocks, and deletes or hands off surplus ones
    bulk_fetch       fetches many missing blocks in the order of the peers' packs
    fetch_gate       keeps the node from downloading blocks that it can't store
    reclaim          deletes unreferenced blocks early if space is short
    packs            scans, seals and compacts pack files
    usage            counts the stored bytes for the storage limit, and compacts at the limit
    scrub            periodically verifies every block
    presence         looks for missing blocks after a start, and counts them
    backup_repair    brings the blocks that no node has back from backups
    lost_blocks      records the blocks that no node has as a loss
    references       restores references and finds unreferenced blocks after a loss
    rebalance        moves blocks between data directories; queues all blocks for resync
    emptying/        empties a data directory, and evens out the others
    layout_change    queues the blocks of partitions that this node gained or lost
    drain            checks whether a removed node still stores blocks
    orphan_refs      deletes block references left by interrupted writes
    snapshot_hold    keeps all blocks for a day after `meta snapshot`
    repair           `repair block-rc` and `repair clear-resync-queue`
"""
