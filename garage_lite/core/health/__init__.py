"""What is wrong with a cluster, who is told of it, and what can be done. Pure."""
