"""Go's formatting, parsing and sorting, reproduced exactly wherever etcd's clients and tools can see the result."""
