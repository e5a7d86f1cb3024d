package admin

// Named is the former name of NamedPart.
//
// Deprecated: Use [NamedPart].
type Named = NamedPart
