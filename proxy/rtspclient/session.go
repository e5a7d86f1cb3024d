package rtspclient

import (
	"strings"
	"time"

	"weir/proxy/wire"
)

// A session is what the server knows ours by, and what keeps it alive there.
type session struct {
	url  string // of all tracks
	id   string
	idle time.Duration // after which the server forgets it

	// For Run.
	alive   string // the method that is a sign of life
	settled bool   // it stays that one
}

// learn reports whether an answer to OPTIONS names a better sign of life, which is the one from here on.
func (s *session) learn(h wire.Header) bool {
	if s.settled || s.alive != "OPTIONS" || !strings.Contains(strings.Join(h.Values("Public"), ","), "GET_PARAMETER") {
		return false
	}
	s.alive = "GET_PARAMETER"
	return true
}

// unlearn goes back to OPTIONS for good if the server refuses a method that it claims to know.
func (s *session) unlearn(code int) {
	if s.alive != "OPTIONS" && (code == 501 || code == 405 || code == 451) {
		s.alive, s.settled = "OPTIONS", true
	}
}
