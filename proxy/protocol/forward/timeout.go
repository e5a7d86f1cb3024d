package forward

import "time"

// LastResortTimeout replaces a shorter default for the response header if nothing else could answer the request. A
// transcode's first segment and a long poll take that long, and nginx allows them as much.
const LastResortTimeout = 60 * time.Second
