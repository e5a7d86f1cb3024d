// Package prefetch has only deprecated names, which do nothing.
package prefetch

// Deprecated: Nothing calls a Lister.
type Lister interface{ ListState(l *List) }

// Deprecated: A List holds nothing.
type List struct{}

// Deprecated: Load does nothing.
func (*List) Load(Lister) {}

// Deprecated: Add does nothing.
func (*List) Add(...any) {}
