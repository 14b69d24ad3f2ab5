"""Coverage-guided fuzzing of the parsers, with atheris.

target      the definition of a target
s3          signatures, aws-chunked bodies, forms, POST policies and XML
policies    bucket policies and their wildcards
wire        RPC frames and chunks, DNS and invitations
storage     WAL and pack records
backup      the root, packs and tables of a backup
search      all targets, and the search with atheris
run         the command, which starts the search in its own environment
"""
