package answer

// Deprecated: Use [IdleTimeout].
const Patience = IdleTimeout

// Deprecated: Use [ChunkSize].
const Piece = ChunkSize

// Deprecated: Use [ErrIdle].
var ErrSilent = ErrIdle

// Deprecated: Use [RateLimiter].
type Pace = RateLimiter
