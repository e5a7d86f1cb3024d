package search

import "context"

type forEdgeKey struct{}

// ForEdge marks the requests of ctx as the edge's own, for a file that the operator has configured. No viewer could
// follow a redirect for them, and no access rule applies to their paths.
func ForEdge(ctx context.Context) context.Context { return context.WithValue(ctx, forEdgeKey{}, true) }

// IsForEdge reports whether ctx has the mark of ForEdge.
func IsForEdge(ctx context.Context) bool { return ctx.Value(forEdgeKey{}) != nil }
