package cluster

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// piped is a share rig in a bubble.
func pipeRig(t *testing.T, serve http.HandlerFunc) *peerFixture {
	t.Helper()
	pipes := proxytest.NewPipeListener()
	r := newPeerFixtureOn(t, pipes, serve)
	r.http.DialContext = pipes.DialContext
	r.origin.RoundTripFunc = func(*http.Request) (*http.Response, error) { return fakeResponse(200, "origin"), nil }
	return r
}

// gets asks for something, and returns who has answered and after what time.
func (r *peerFixture) timedGet(path string) (body string, after time.Duration) {
	r.t.Helper()
	began := time.Now()
	body, err := r.get(path, "cache:"+path)
	if err != nil {
		r.t.Errorf("%s: %v", path, err)
	}
	return body, time.Since(began)
}

// An edge that hangs costs the viewers of others less than a second, once; as soon as it is back
// it has its part of the work again.
func TestHungPeerIsExcluded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("far")) }) //nolint:errcheck // seen by who asks
		f := func(want string, lowest, highest time.Duration) {
			t.Helper()
			if got, after := r.timedGet("/a"); got != want || after < lowest || after > highest {
				t.Errorf("%q after %v, want %q after %v to %v", got, after, want, lowest, highest)
			}
		}
		f("far", 0, 0)
		r.isHung.Store(true)
		f("origin", 1, time.Second)
		f("origin", 0, 0)
		for range 20 { // nobody waits for it again, however long it hangs
			r.probeExcluded()
			f("origin", 0, 0)
		}
		r.isHung.Store(false)
		r.probeExcluded()
		f("far", 0, 0)
	})
}

// An edge whose origin is slow does not hang.
func TestSlowPeerIsNotExcluded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) {
			<-time.After(3 * time.Second)
			w.Write([]byte("far")) //nolint:errcheck // seen by who asks
		})
		if got, after := r.timedGet("/a"); got != "far" || after != 3*time.Second {
			t.Errorf("%q after %v", got, after)
		}
	})
}

// However many wait for what an edge does not have yet, it is greeted ten times a second at most.
func TestProbesAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) { <-time.After(3 * time.Second) })
		var all sync.WaitGroup
		for i := range 200 {
			all.Go(func() {
				<-time.After(time.Duration(i) * time.Millisecond)
				r.timedGet("/a")
			})
		}
		all.Wait()
		if n := r.conns.Load() - 200; n > 35 {
			t.Errorf("%d greetings in three seconds", n)
		}
	})
}

// An edge that hangs in the middle of a file is followed by an origin within a second.
func TestBodyFromHungPeerResumesAtOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r *peerFixture
		r = pipeRig(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Etag", `"v1"`)
			w.Header().Set("Content-Length", "8")
			w.Write([]byte("half")) //nolint:errcheck // seen by who asks
			w.(http.Flusher).Flush()
			r.isHung.Store(true)
			<-req.Context().Done()
		})
		r.origin.RoundTripFunc = func(req *http.Request) (*http.Response, error) {
			return fakeResponse(206, "rest", "Content-Range", strings.Replace(req.Header.Get("Range"), "=", " ", 1)+"/8", "Etag", `"v1"`), nil
		}
		if got, after := r.timedGet("/a"); got != "halfrest" || after > time.Second {
			t.Errorf("%q after %v", got, after)
		}
	})
}

// Who pulls a stream from an edge that hangs is told, so that they can go elsewhere.
func TestPullFromHungPeerFails(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(http.ResponseWriter, *http.Request) {})
	r.probeTimeout = peerProbeTimeout
	link := r.pull()
	defer link.Close()
	r.isHung.Store(true)
	if _, err := link.Read(make([]byte, 1)); !errors.Is(err, errHung) {
		t.Errorf("read: %v", err)
	}
	if s := r.status(); len(s.Excluded) != 1 {
		t.Errorf("it is asked again: %+v", s)
	}
}

// An edge without a listener for HTTP is greeted over RTSP.
func TestProbeOverRTSP(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(http.ResponseWriter, *http.Request) {})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	asked := make(chan string, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		line, _ := bufio.NewReader(c).ReadString('\n')
		asked <- line
		io.WriteString(c, "RTSP/1.0 503 Going Away\r\nCSeq: 1\r\n\r\n") //nolint:errcheck // the edge sees it
	}()
	far := r.c.currentView().edges[1]
	far.Services = []Service{{"rtsp", "127.0.0.1", uint16(l.Addr().(*net.TCPAddr).Port)}}
	if code := r.probe(&far); code != 503 {
		t.Errorf("greeted with %d", code)
	}
	if line := <-asked; line != "OPTIONS * RTSP/1.0\r\n" {
		t.Errorf("asked %q", line)
	}
}
