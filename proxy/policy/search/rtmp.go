package search

import "net/http"

// RTMPPools describes which paths lead to RTMP origins. Those may stay silent about a stream that they lack, so a
// search among them takes time.
type RTMPPools interface {
	// PullsOverRTMP reports whether the origins for a pull of path include an RTMP server.
	PullsOverRTMP(path string) bool
	// OverlapOf classifies a request whose URL has the form of an output of stream.
	OverlapOf(r *http.Request, stream string) Overlap
}

// An Overlap says whether a URL may name both a file at an HTTP origin and a stream at an RTMP origin.
type Overlap uint8

// The values of Overlap.
const (
	NoOverlap    Overlap = iota // one of the two kinds of origin does not serve the path
	FileOrStream                // only the origins can decide
	OnlyFile                    // the URL belongs to the HTTP origin
)
