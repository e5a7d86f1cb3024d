package passthrough

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/wire"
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
			s.Frame() // otherwise the first packet may follow the PAUSE response, and block the edge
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

// A SETUP succeeds after its viewer has disconnected, and then the origin dies. The session must end, and not wait for
// a request to start its failover.
func TestOriginDiesAfterLateSetup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one")
		withMemViewer(t, st, func(s *memViewer) {
			s.Frame() // otherwise the first packet may follow the PAUSE response, and block the edge
			s.Request(200, "PAUSE", "")
			origin := st.origins[0]
			origin.setState(frozen)
			s.Session = ""
			s.Send("SETUP", "/trackID=0", "Transport", overTCP)
			s.Conn.Close()
			time.Sleep(lastResponseTimeout + teardownTimeout/2)
			fmt.Fprintf(origin.links[0], "RTSP/1.0 200 OK\r\nSession: late\r\nTransport: %s\r\n\r\n", overTCP)
			synctest.Wait()
			if n := len(s.relay.listSessions()); n != 1 {
				t.Fatalf("%d sessions, want only the late one", n)
			}
			origin.setState(dead)
			time.Sleep(teardownTimeout)
			if n := s.gate.Count().Closes; n != 2 {
				t.Errorf("%d slots released, want 2", n)
				s.relay.stop()
			}
		})
	})
}
