package passthrough

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A session that was paused when its origin died can resume at any later time.
func TestFailoverPaused(t *testing.T) {
	for _, pause := range []time.Duration{
		time.Second, queueTimeout - time.Second, queueTimeout + time.Second, 10 * time.Minute,
	} {
		for range 5 { // repeat, because the outcome may depend on scheduling
			synctest.Test(t, func(t *testing.T) {
				st := newMemUpstream(packetInterval, "one", "two")
				withMemViewer(t, st, func(s *memViewer) {
					s.receiveFor(time.Second)
					s.Request(200, "PAUSE", "")
					st.origins[0].setState(dead)
					time.Sleep(pause)
					s.Conn.SetDeadline(time.Now().Add(time.Minute))
					s.Request(200, "PLAY", "")
					s.Frame()
				})
			})
		}
	}
}

// A PAUSE, or the PLAY after it, that is sent to a silent origin does not wait for the response timeout once the
// balancer considers that origin dead.
func TestPausedSessionLeavesDeadOrigin(t *testing.T) {
	for _, lost := range []string{"PAUSE", "PLAY"} {
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two")
			st.gone = true
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(5 * time.Second)
				began := time.Now()
				s.Conn.SetDeadline(began.Add(time.Minute))
				for _, method := range []string{"PAUSE", "PLAY"} {
					if method == lost {
						st.origins[0].setState(frozen)
					}
					s.Request(200, method, "")
				}
				s.Frame()
				if d := time.Since(began); d > 1500*time.Millisecond {
					t.Errorf("the %s was lost: media resumed after %v", lost, d)
				}
			})
		})
	}
}

// A viewer that pauses during a handover search holds no migration slot.
func TestPauseDuringFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two")
		st.origins[0].edit = func(req *wire.Request, res *wire.Response) {
			if req.Method == "GET_PARAMETER" {
				res.Code = 503
			}
		}
		st.origins[1].edit = func(req *wire.Request, _ *wire.Response) {
			if req.Method == "SETUP" {
				time.Sleep(500 * time.Millisecond)
			}
		}
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(5 * time.Second)
			s.Send("GET_PARAMETER", "") // the 503 response starts a search
			s.receiveFor(200 * time.Millisecond)
			s.Send("PAUSE", "")
			s.ReadResponse()
			s.ReadResponse()
			time.Sleep(time.Minute)
			s.relay.migrations.mu.Lock()
			for name, l := range s.relay.migrations.byOrigin {
				t.Errorf("%s: %d slots are taken after a minute", name, len(l.tokens))
			}
			s.relay.migrations.mu.Unlock()
			s.Conn.SetDeadline(time.Now().Add(time.Minute))
			s.Request(200, "PLAY", "")
			s.Frame()
		})
	})
}

// A migration that finds the queue full on a later attempt waits only until its deadline, and does not keep retrying.
func TestMigrationDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Relay{migrations: migrationLimiter{byOrigin: map[string]*originSemaphore{}}}
		for range maxMigrations {
			if _, err := r.migrations.acquire(t.Context(), "from x"); err != nil {
				t.Fatal(err)
			}
		}
		uc := &upstreamConn{relay: r, viewer: &viewerConn{}, link: &proxy.Link{Origin: "x"}, log: proxytest.Env(t).Log}
		m := uc.newMigration()
		m.start, m.deadline = m.start.Add(-queueTimeout), m.start.Add(time.Second)
		start := time.Now()
		if err := m.find(t.Context(), t.Context()); err == nil || time.Since(start) != time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

// A SETUP that is too large to save is relayed normally, but its session cannot fail over.
func TestOversizedSetupPreventsFailover(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.describe(1)
	p.WantStatus(200)
	long := []string{"Transport", overTCP}
	for range 10 {
		long = append(long, "X-Long", strings.Repeat("x", maxSavedRequestBytes/10))
	}
	p.Send("SETUP", "/trackID=0", long...)
	l.setup("77")
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "")
	l.playAs("npt=0-", 1, 2)
	if got := p.WantStatus(200).Header.Get("RTP-Info"); got == "" {
		t.Error("no RTP-Info")
	}
	l.write(interleavedFrame(0, rtpPacket(1, 1, 2, nalIDR)))
	p.WantPacket(1, 1)
	l.reset()
	p.WantEnd()
}
