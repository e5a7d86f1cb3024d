package rtsp

import (
	"testing"

	"weir/proxy/rtspclient"
	"weir/splitter/internal/live"
)

// An origin that has forgotten the session is left, whatever else it sends; one that does not know
// the sign of life is not.
func TestKeepaliveErrorResponses(t *testing.T) {
	f := func(code int, hasAlternative, lost bool) {
		t.Helper()
		s := &source{opt: live.OpenOptions{HasAlternative: func() bool { return hasAlternative }}}
		if err := s.onKeepaliveRefused(&rtspclient.StatusError{Code: code}); (err != nil) != lost {
			t.Errorf("answer %d, another source %v: lost by %v", code, hasAlternative, err)
		}
	}
	f(401, false, true)
	f(454, false, true)
	f(503, false, false)
	f(503, true, true) // it drains
	f(501, true, false)
}
