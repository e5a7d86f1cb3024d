package rtspclient

import (
	"strings"
	"time"

	"weir/proxy/wire"
)

// A session is what the server knows ours by, and what keeps it alive there.
type session struct {
	url     string // of all tracks
	id      string
	timeout time.Duration // after which the server forgets it

	// For Run.
	keepAliveMethod string // the method that is a sign of life
	methodFixed     bool   // it stays that one
}

// learn reports whether an answer to OPTIONS names a better sign of life, which is the one from here on.
func (s *session) upgradeKeepAlive(h wire.Header) bool {
	if s.methodFixed || s.keepAliveMethod != "OPTIONS" || !strings.Contains(strings.Join(h.Values("Public"), ","), "GET_PARAMETER") {
		return false
	}
	s.keepAliveMethod = "GET_PARAMETER"
	return true
}

// unlearn goes back to OPTIONS for good if the server refuses a method that it claims to know.
func (s *session) downgradeKeepAlive(code int) {
	if s.keepAliveMethod != "OPTIONS" && (code == 501 || code == 405 || code == 451) {
		s.keepAliveMethod, s.methodFixed = "OPTIONS", true
	}
}
