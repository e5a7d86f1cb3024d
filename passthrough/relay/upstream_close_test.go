package relay

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/wire"
)

// newIgnoringUpstream returns two origins. The first keeps streaming, but never responds to a request with the header
// X-Ignore. The response timer's goroutine is then held up between closing the socket and completing that request.
func newIgnoringUpstream() *memUpstream {
	st := newMemUpstream(packetInterval, "one", "two")
	st.origins[0].failDelay = time.Second
	st.origins[0].edit = func(req *wire.Request, res *wire.Response) {
		if req.Header.Get("X-Ignore") != "" {
			res.Code, res.Phrase = 100, "Continue"
		}
	}
	return st
}

// ServeRTSP returns only after a SETUP that has just timed out has released its slot.
func TestDisconnectDuringResponseTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newIgnoringUpstream()
		st.header = []string{"Authorization", "Digest x"} // prevents a failover, which would replay the SETUP
		withMemViewer(t, st, func(s *memViewer) {
			s.Request(200, "PAUSE", "")
			s.Session = ""
			s.Send("SETUP", "/trackID=0", "Transport", overTCP, "X-Ignore", "1")
			time.Sleep(s.relay.opts.Timeout - lastResponseTimeout + time.Millisecond)
			s.Conn.Close()
			s.work.Wait()
			if n := s.gate.Count().Closes; n != 2 {
				t.Errorf("%d slots released, want 2", n)
			}
		})
	})
}

// A TEARDOWN that times out ends its session, which therefore does not fail over.
func TestNoFailoverAfterTeardownTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newIgnoringUpstream()
		withMemViewer(t, st, func(s *memViewer) {
			s.Request(200, "TEARDOWN", "", "X-Ignore", "1")
		})
		if n, _ := st.origins[1].counts(); n != 0 {
			t.Errorf("the other origin was dialed %d times", n)
		}
	})
}
