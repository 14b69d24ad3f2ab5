"""The file service, which acts on files for a principal. Unlike the rest of the store, it
authorizes each operation itself, with the same table of implied actions as S3.

Who may act:

    principal        who acts, and from where
    rights           what a principal may do in a bucket
    transfer_rights  whether a principal may copy a file, or rename a version
    readers          whether another name would show a restored version to more people

The operations:

    scope            what all operations share
    service          `Files`, which has the operations of the next six modules
    reading          stat and read
    listing          list a folder, walk all files below it, and search
    writing          uploads and deletions
    transfer         copy and move one file
    history          versions, deleted files and restoring them
    thumbnails       store and read the thumbnail of a file
    watched          counts the files that an author's writes delete or replace

Listings:

    search           sorting and searching a whole folder in bounded memory
    bin              the rows of the bin, in bounded memory
    folder_names     the existing folder that a typed name means
    indexed          sorted folders, searches, the bin and sizes from the replicas' file indexes
    index_messages   the queries to a file index and their answers, as nodes send them
    index_answers    the answers of this replica's file index

Drives:

    tree             keys as the files and folders of a drive
    saving           saves by renaming, which keep the history with the document
    saving_rules     which renames are steps of a save, and which versions skip the bin

Moving folders:

    selection        the keys that a request for several files means, and their new names
    effects          who gains or loses access by a move or copy
    following        grants and links that follow a move
    following_rules  what becomes of a grant or link when its files move
    continuing       tells the second run of a stopped rename from a merge
"""
