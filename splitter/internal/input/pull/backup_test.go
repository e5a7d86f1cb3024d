package pull

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

const failbackDelay = 30 * time.Second

// A backupSource is an upstream with one source, whose URLs are named 0, 1 and so on.
type backupSource struct {
	*originPool
	node
	tracker     *stream.StateTracker
	isOneServer bool
	isExclusive bool         // the URLs have max=1
	displaces   bool         // a dial closes the server's other connections
	displaced   atomic.Int32 // dials that were made while a backup was delivering
}

func newBackupSource(t *testing.T, n int) *backupSource {
	s := &backupSource{originPool: newOriginPool(n), tracker: stream.NewStateTracker(zap.NewNop(), nil)}
	for _, o := range s.origins {
		t.Cleanup(o.close)
	}
	s.node = newNode(t, testOptions{}, backupUpstream{originPool: s.originPool, s: s})
	return s
}

type backupUpstream struct {
	*originPool
	live.NoCatalog
	s *backupSource
}

func (u backupUpstream) Source(string) bool            { return true }
func (u backupUpstream) Streams() *stream.StateTracker { return u.s.tracker }

func (u backupUpstream) SourceOrigins(string) (all []source.FailoverOrigin) {
	for i := range u.origins {
		o := source.FailoverOrigin{Name: strconv.Itoa(i), Rank: i, IsExclusive: u.s.isExclusive}
		if !u.s.isOneServer {
			o.Server = o.Name
		}
		all = append(all, o)
	}
	return all
}

func (u backupUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	for i, o := range u.origins {
		name := strconv.Itoa(i)
		if slices.Contains(w.Avoid, name) || w.Origin != "" && w.Origin != name {
			continue
		}
		if w.Origin != "" && u.s.displaces {
			u.s.displaced.Add(1)
			u.origins[1].kill(false)
		}
		link, err := o.dial(ctx, w)
		if err == nil {
			link.Origin = name
		}
		return link, err
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

// watch opens the stream with one viewer.
func (s *backupSource) watch(t *testing.T) *openedFeed {
	t.Helper()
	f := s.open(t, "/cam")
	proxytest.Must(t, f.err)
	f.addViewer()
	return f
}

// wantAt checks that f is live at the given origin after d.
func wantAt(t *testing.T, f *openedFeed, d time.Duration, origin string) {
	t.Helper()
	<-time.After(d)
	synctest.Wait()
	if got := f.Stats().Origin; got != origin || f.State() != live.Up || f.Progress.Status().State != stream.Live {
		t.Fatalf("the feed is %v at %q, want it up at %q: %+v", f.State(), got, origin, f.Progress.Status())
	}
}

func (s *backupSource) switches() (all []string) {
	for _, e := range s.tracker.Events.Recent() {
		if e.Type == event.StreamSwitched {
			all = append(all, e.PreviousOrigin+">"+e.Origin)
		}
	}
	return all
}

func (o *fakeOrigin) setCode(method string, code int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.codes[method] = code
}

// Only a connection to another URL may repeat media. One to another old process continues the same pull.
func TestOldProcessIsNoOtherURL(t *testing.T) {
	pool := newOriginPool(2)
	p := newTestSupervisor(backupUpstream{originPool: pool, s: &backupSource{}})
	f := func(from string, to proxy.Link, want bool) {
		t.Helper()
		next := &upstreamSession{link: &to}
		p.follow(from, next)
		if next.isOtherURL != want {
			t.Errorf("from %s to %s: isOtherURL = %v", from, to.Origin, next.isOtherURL)
		}
	}
	f("0", proxy.Link{Origin: "0"}, false)
	f("0", proxy.Link{Origin: "1"}, true)
	f("the process before", proxy.Link{Origin: "older process 1", Own: true}, false)
}

// urlFaults are the ways in which a URL can fail. Each function begins or ends its fault.
var urlFaults = map[string]func(o *fakeOrigin, on bool){
	"unreachable":    (*fakeOrigin).kill,
	"silent":         (*fakeOrigin).pause,
	"not found":      refuse("DESCRIBE", 404),
	"wrong password": refuse("DESCRIBE", 401),
	"hangs":          refuse("DESCRIBE", -1),
	"no session":     refuse("PLAY", 453),
}

func refuse(method string, code int) func(*fakeOrigin, bool) {
	return func(o *fakeOrigin, on bool) {
		if o.setCode(method, 0); on {
			o.setCode(method, code)
			o.kill(false)
		}
	}
}

// Whatever is wrong with the first two URLs, one feed moves to the third and back.
func TestBackupsInOrder(t *testing.T) {
	for name, fault := range urlFaults {
		for _, when := range []string{"before", "during"} {
			t.Run(name+" "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newBackupSource(t, 3)
					if fault(s.origins[1], true); when == "before" {
						fault(s.origins[0], true)
					}
					f := s.watch(t)
					if when == "during" {
						wantAt(t, f, 5*time.Second, "0")
						fault(s.origins[0], true)
					}
					wantAt(t, f, 8*time.Second, "2")
					fault(s.origins[0], false)
					wantAt(t, f, failbackDelay-time.Second, "2")
					wantAt(t, f, time.Minute, "0")
					if got := s.switches(); !slices.Equal(got, []string{"0>2", "2>0"}) && when == "during" {
						t.Errorf("events %q", got)
					}
					if n := s.origins[2].count("PLAY"); n != 1 {
						t.Errorf("the backup was pulled %d times", n)
					}
				})
			})
		}
	}
}

func TestFailbackWaitsForKeyframe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBackupSource(t, 2)
		first := s.origins[0]
		first.firstKey = uint32(3 * time.Second / first.frameInterval)
		first.kill(true)
		f := s.watch(t)
		wantAt(t, f, time.Second, "1")
		first.kill(false)
		for range 2 * failbackDelay / time.Second {
			<-time.After(time.Second)
			if _, arrived := f.Flow.LiveEdge(); time.Since(arrived) > first.frameInterval {
				t.Fatalf("the video has frozen for %v", time.Since(arrived))
			}
		}
		wantAt(t, f, 0, "0")
	})
}

func TestNoFailbackToFlappingURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBackupSource(t, 2)
		s.origins[0].kill(true)
		f := s.watch(t)
		for range 10 {
			s.origins[0].kill(false)
			wantAt(t, f, failbackDelay-time.Second, "1")
		}
		if got := s.switches(); got != nil {
			t.Errorf("events %q", got)
		}
	})
}

func TestDisconnectAloneKeepsPreferredURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBackupSource(t, 2)
		f := s.watch(t)
		wantAt(t, f, 5*time.Second, "0")
		s.origins[0].kill(false)
		if wantAt(t, f, time.Second, "0"); s.origins[1].count("DESCRIBE") > 0 {
			t.Error("the backup was used")
		}
	})
}

// Viewers reconnect in both directions, and the status says why.
func TestBackupWithOtherTracks(t *testing.T) {
	for name, fault := range urlFaults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newBackupSource(t, 2)
				s.origins[1].sdp = sdpHead + sdpH264
				f := s.watch(t)
				reconnect := func(after time.Duration, origin string) {
					t.Helper()
					if <-time.After(after); f.State() != live.Ended {
						t.Fatalf("the feed is %v, want it ended", f.State())
					}
					f = s.watch(t)
					wantAt(t, f, time.Second, origin)
					if why := s.tracker.Status("/cam").LastError; !strings.Contains(why, "viewers must reconnect") ||
						!strings.Contains(why, " at "+origin) {
						t.Errorf("the status says %q", why)
					}
				}
				wantAt(t, f, 5*time.Second, "0")
				fault(s.origins[0], true)
				reconnect(6*time.Second, "1")
				fault(s.origins[0], false)
				reconnect(time.Minute, "0")
				if got := s.switches(); !slices.Equal(got, []string{"0>1", "1>0"}) {
					t.Errorf("events %q", got)
				}
			})
		})
	}
}

// A camera that allows one connection has both URLs. Trial pulls must not keep interrupting the backup.
func TestTrialSparesSharedServer(t *testing.T) {
	f := func(isExclusive bool, want int32) {
		synctest.Test(t, func(t *testing.T) {
			s := newBackupSource(t, 2)
			s.isOneServer, s.displaces, s.isExclusive = true, true, isExclusive
			s.origins[0].setCode("DESCRIBE", 404)
			f := s.watch(t)
			wantAt(t, f, time.Second, "1")
			early := s.displaced.Load()
			if wantAt(t, f, 5*time.Minute, "1"); early != want || s.displaced.Load() != want {
				t.Errorf("%d trials at once and %d in all, want %d", early, s.displaced.Load(), want)
			}
		})
	}
	f(true, 0)
	f(false, 1)
}

func TestFailbackAtSharedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBackupSource(t, 2)
		s.isOneServer = true
		s.origins[0].setCode("DESCRIBE", 404)
		f := s.watch(t)
		wantAt(t, f, time.Minute, "1")
		s.origins[0].setCode("DESCRIBE", 0)
		wantAt(t, f, time.Minute, "0")
	})
}

func TestAllURLsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBackupSource(t, 2)
		s.origins[0].setCode("DESCRIBE", 401)
		s.origins[1].kill(true)
		if f := s.open(t, "/cam"); f.err == nil || s.tracker.Status("/cam").Reason != stream.AuthFailed {
			t.Errorf("%v, %+v; want the failure of the preferred URL", f.err, s.tracker.Status("/cam"))
		}
	})
}

func TestSourceOverridesTransport(t *testing.T) {
	p := newTestSupervisor(nil)
	f := func(own string, want live.Transport) {
		t.Helper()
		if got := p.transportFor(&proxy.Link{Transport: own}); got != want {
			t.Errorf("%q gives %s, want %s", own, got, want)
		}
	}
	f("", live.TransportTCP)
	f("auto", live.TransportAuto)
	p.isUDPBlocked = true
	f("auto", live.TransportTCP)
	f("udp", live.TransportUDP)
}
