"""Access control beyond a key's permissions: bucket policies, public access blocks and ACLs.

wildcard    matching of `*` and `?` in linear time
actions     the actions that a policy can name
facts       what an operation does to its target, whichever front end asks for it
implied     the table of the actions that each operation implies
authority   evaluates that table for one requester
conditions  condition keys and operators
statements  a compiled policy and its evaluation
parser      validation and compilation of a policy's text
variables   `${aws:username}` in a policy
identity_policy  the policy of an account or a key, compiled for one bucket
minio_rules what a statement also allows in MinIO
identity    what an account, its keys, or a key with such a policy may do
grants      the statements of a vault and of a key that is limited to a prefix
presets     what a policy gives each key, and the edits that add and remove presets
mentions    the policies and rules that a new name would affect
exposure    the routes by which a bucket is public, and the switch for its policy
settings    a bucket's stored policy, public access block and object ownership
"""
