"""The framework that all commands share: parsing, help, dispatch and output. It contains no
commands.

    command     types that define a command and its arguments
    parse       parses a command line against the table of commands
    minio_line  translates the command line of MinIO's server
    usage       generates the --help text
    contents    the sections of the top-level help, and the introduction to each group
    run         runs a command and reports its errors
    context     the arguments, configuration and node API that a command receives
    container   the volume and the configuration in the container image
    container_user
                the user in the container image
    connect     connects to a node
    json_output the output of --json
    terminal    colours and escaping of control characters
    tables      formatting of tables, dates and sizes
    times       parses times as people type them
    progress    a progress line for long-running commands
    follow      follows a job on the node until it ends
    inputs      reads the files that a command line names
"""
