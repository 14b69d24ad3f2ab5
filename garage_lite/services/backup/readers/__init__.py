"""Reads one generation of a backup, whichever format it has.

The rest of the service gets a reader from `generations.reader_of`, and never asks for the format.
A reader changes nothing in the destination.

interface       what every reader offers
rows            the rows of a generation, for an export or a listing
damage          what a check finds, and its progress
new_store       the metadata store that a restore fills
format2         the reader of the current format
salvage         reads what is left of its damaged tables
copied_rows     copies the rows of some of its objects to a temporary database
survey          finds what it lacks, and selects the rows to restore
rebuilding      builds a metadata store from its rows
format1         the reader of format 1, whose generations have the files of a metadata store
extracted_rows  reads those files in a temporary directory
"""
