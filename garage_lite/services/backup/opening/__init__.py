"""Opens a backup of either format, and finds its root.

connect      connects to a destination, locks it and opens its backup
roots        decides which root counts, and whether a node may replace it
lost_roots   finds the generations of a backup that has lost both roots
format1      reads the index and the pieces of a folder of format 1, and converts it
damage_note  the file by which a verification names them
reading      reads a set of blobs from a backup of either format
"""
