package still

// ErrNone is the former name of ErrNoDecoder.
//
// Deprecated: Use [ErrNoDecoder].
var ErrNone = ErrNoDecoder
