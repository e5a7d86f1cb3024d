package access

// Keeper is the former name of Admitter.
//
// Deprecated: Use [Admitter].
type Keeper = Admitter
