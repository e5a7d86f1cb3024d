package passthrough

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/wire"
)

// beginSlowFailover kills the first origin after its first packet. The second takes 100 ms for each response, and reads
// no request meanwhile.
func (s *memViewer) beginSlowFailover(st *memUpstream) {
	s.Frame()
	st.origins[1].splitDelay = 100 * time.Millisecond
	st.origins[1].setVideo(0, true) // otherwise a frame would land within a response
	st.origins[0].setState(dead)
	synctest.Wait()
}

// setupDuringFailover sends a SETUP without a Session header, and returns its response. The requests that follow it
// delay the end of the migration until after that response.
func (s *memViewer) setupDuringFailover(methods ...string) *wire.Response {
	s.player.T.Helper()
	session := s.Session
	s.Session = ""
	s.Send("SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	s.Session = session
	for _, method := range methods {
		s.Send(method, "")
	}
	res := s.ReadResponse()
	for _, method := range methods {
		if got := s.ReadResponse(); got.Code != 200 {
			s.player.T.Errorf("%s: status %d", method, got.Code)
		}
	}
	return res
}

// An origin with one session per connection adds the track of a replayed SETUP to the session that is migrating.
func TestReplayedSetupJoinsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(time.Hour, "one", "two")
		withMemViewer(t, st, func(s *memViewer) {
			s.beginSlowFailover(st)
			res := s.setupDuringFailover("OPTIONS", "OPTIONS")
			if id, _, _ := parseSession(res.Header.Get("Session")); id != s.Session {
				t.Errorf("the track is in session %q, want %q", id, s.Session)
			}
		})
	})
}

// If the new origin dies after a replayed SETUP has created a second session, that starts no second migration.
func TestOriginDiesAfterReplayedSetup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(time.Hour, "one", "two", "three")
		st.origins[1].crashOn("GET_PARAMETER")
		sessions := 0
		st.origins[1].edit = func(req *wire.Request, res *wire.Response) {
			if req.Method == "SETUP" {
				sessions++
				setHeader(&res.Header, "Session", strconv.Itoa(sessions))
			}
		}
		withMemViewer(t, st, func(s *memViewer) {
			s.beginSlowFailover(st)
			s.setupDuringFailover("OPTIONS", "GET_PARAMETER", "OPTIONS")
		})
		if n, _ := st.origins[2].counts(); n != 1 {
			t.Errorf("the third origin was dialed %d times", n)
		}
	})
}

// A viewer ends its session and starts over while requests are being replayed. No origin connection outlives it.
func TestViewerStartsOverDuringReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(time.Hour, "one", "two")
		withMemViewer(t, st, func(s *memViewer) {
			s.beginSlowFailover(st)
			for range 3 {
				s.Send("OPTIONS", "")
			}
			s.ReadResponse()
			s.Send("TEARDOWN", "")
			s.Session = ""
			s.Send("DESCRIBE", "")
			for range 3 {
				s.ReadResponse()
			}
			s.WantStatus(200)
			s.Conn.Close()
			closed := time.Now()
			s.work.Wait()
			if d := time.Since(closed); d > teardownTimeout {
				t.Errorf("the last origin connection closed %v after the viewer's", d)
			}
		})
	})
}
