package proxy

import (
	"context"
	"net"
	"net/url"
	"strings"
)

// A Hitter is a Handler that has some answers at hand. The front asks it before it
// makes a plain GET or HEAD an http.Request: for small objects net/http costs more
// than all the rest.
type FastHandler interface {
	// Hit answers at once, or not at all: nil sends the request the usual way,
	// which must come to the same answer. It never blocks: see Hit.Wait. Any goroutine
	// may call it; it does not keep the Plain.
	Hit(*FastRequest) *FastResponse
}

// A Plain is a GET or HEAD of HTTP/1.1 without a body that wants to be answered
// from a cache as everybody is: it has no condition, no range, no directives, no
// Via, Expect, or Upgrade, and its connection is to stay.
type FastRequest struct {
	Head   bool
	Raw    bool // the path is written in another way than url.URL would: see RawPath
	Host   string
	Path   string  // as URL.Path would be: canonical, but for a slash at the end
	Query  string  // as it came
	Viewer *Viewer // has passed Check
	Served Stopper // for the viewer of an answer that may last; nil if the front cannot end it
}

// RawPath is as URL.RawPath would be. It is read from the viewer's target only where there
// is something to be read, since that is seldom.
func (p *FastRequest) RawPath() string {
	if !p.Raw {
		return ""
	}
	original, _, _ := strings.Cut(p.Viewer.Target, "?")
	return RawPath(&url.URL{RawPath: original}, p.Path)
}

// A Hit is an answer. Whoever was given it writes Header and Body, and then calls
// Done once, after a write that failed as well: until then it holds memory of the
// cache. Header and Body's list of slices are his until Done; the bytes of the body
// are not to be changed.
type FastResponse struct {
	Header []byte        // status line and fields, to the empty line
	Body   net.Buffers   // of the length that the header says; none for HEAD
	Done   func(n int64) // n bytes of the body were sent; header and body may be used anew

	// Wait is for an answer that is about to come, as the next part of a live stream is. It
	// returns when Header and Body are there, or soon after ctx is done. nil: they are there.
	Wait func(ctx context.Context)
}
