"""What is wrong with the cluster, shown and sent to people, and what they can do about it."""
