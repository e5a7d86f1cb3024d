package dash

// Lister is the former name of Muxer.
//
// Deprecated: Use [Muxer].
type Lister = Muxer

// ErrSoon is the former name of ErrRetry.
//
// Deprecated: Use [ErrRetry].
var ErrSoon = ErrRetry
