"""The file service, which acts on files for a principal. Unlike the rest of the store, it
authorizes each operation itself, with the same table of implied actions as S3.

    principal     who acts, and from where
    rights        what a principal may do in a bucket
    scope         what all operations share
    service       `Files`, which has the operations of the next six modules
    reading       stat and read
    listing       list a folder, walk all files below it, and search
    writing       uploads and deletions
    watched       counts the files that a person's writes delete or replace
    transfer      copy and move one file
    history       versions, deleted files and restoring them
    thumbnails    store and read the thumbnail of a file
    tree          keys as the files and folders of a drive
    saving        saves by renaming, which keep the history with the document
    readers       whether another name would show a restored version to more people
    search        sorting and searching a whole folder in bounded memory
    bin           the rows of the bin, in bounded memory
    folder_names  the existing folder that a typed name means
    indexed       sorted folders, searches, the bin and sizes from the replicas' file indexes
    index_answers the answers of this replica's file index
    selection     the keys that a request for several files means, and their new names
    following     grants and links that follow a move
    continuing    tells the second run of a stopped rename from a merge
    effects       who gains or loses access by a move or copy
"""
