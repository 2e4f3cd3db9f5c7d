"""What etcd's logs and lists make together: who led, whose disk was slow, who is a member and how many may fail."""
