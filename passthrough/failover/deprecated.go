package failover

import "flag"

// For is the former name of Kinds.
//
// Deprecated: Use [Kinds].
type For = Kinds

// Of is the former name of FromFlags.
//
// Deprecated: Use [FromFlags].
func Of(fs *flag.FlagSet) (kinds Kinds, strict bool) { return FromFlags(fs) }
