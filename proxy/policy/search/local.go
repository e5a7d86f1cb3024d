package search

// LocalFiles is an upstream that serves some paths from this edge's own disk, so that no other edge is asked for them.
type LocalFiles interface{ IsLocal(path string) bool }
