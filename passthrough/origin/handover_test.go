package origin

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// firstChoices returns how often each origin is the first choice in n selections.
func firstChoices(t *testing.T, b *Balancer, n int) map[string]int {
	t.Helper()
	counts := map[string]int{}
	for i := range n {
		all, err := b.table.candidates(selectionCriteria{path: fmt.Sprint("/", i)})
		proxytest.Must(t, err)
		counts[all[0].name]++
	}
	return counts
}

func TestBackupGetsNoShare(t *testing.T) {
	for _, strategy := range []string{"p2c", "leastconn", "roundrobin", "hash"} {
		args := []string{"-origin.balance", strategy, "-origin=rtsp://a", "-origin=rtsp://b"}
		for i := range 2 * sampleSize {
			args = append(args, fmt.Sprintf("-origin=rtsp://spare%d#backup,weight=9", i))
		}
		got := firstChoices(t, balancer(t, args...), 100)
		if got["a:554"]+got["b:554"] != 100 || strategy == "roundrobin" && got["a:554"] != 50 {
			t.Errorf("%s: %v", strategy, got)
		}
	}
}

func TestHTTPFailsOverToBackup(t *testing.T) {
	var isBroken atomic.Bool
	preferred := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if isBroken.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer preferred.Close()
	backup := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "backup")
	}))
	defer backup.Close()
	b := balancer(t, "-origin", backup.URL+"#backup", "-origin", preferred.URL)
	edge := httpEdge(t, b, &proxytest.FakeAdmitter{})
	f := func(method, want string) {
		t.Helper()
		if res, body, err := request(t, edge, method, "/a", nil); err != nil || res.StatusCode != 200 || body != want {
			t.Errorf("%s: %s %q, %v, want %q", method, res.Status, body, err, want)
		}
	}
	f("POST", "") // never hedged, however slow the machine is
	isBroken.Store(true)
	f("GET", "backup")
}

func TestSessionsReturnFromBackup(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		backup := b.table.all()[1]
		f := func(isDead bool, want string) {
			t.Helper()
			n.kill("10.0.0.1:554", isDead)
			if time.Sleep(time.Minute); firstChoices(t, b, 10)[want] != 10 {
				t.Errorf("new sessions do not go to %s", want)
			}
		}
		f(false, "10.0.0.1:554")
		l := fakeLink(b, backup) // the preferred origin is healthy, but has failed this stream
		f(false, "10.0.0.1:554")
		f(true, "10.0.0.2:554")
		if isLeaving(l) {
			t.Error("the session leaves the backup before the other origin has recovered")
		}
		if f(false, "10.0.0.1:554"); !isLeaving(l) {
			t.Error("the session stays at the backup")
		}
	}, "-origin=rtsp://10.0.0.1#probe=tcp", "-origin=rtsp://10.0.0.2#backup,probe=tcp")
}

// A fakeRTSPServer responds to probes with a status, or refuses connections while that is 0.
type fakeRTSPServer struct {
	product string
	status  atomic.Int32
}

func (s *fakeRTSPServer) dial() (net.Conn, error) {
	status := s.status.Load()
	if status == 0 {
		return nil, net.ErrClosed
	}
	c, far := net.Pipe()
	go func() {
		defer far.Close()
		if _, err := wire.NewReader(bufio.NewReader(far)).Next(); err == nil {
			fmt.Fprintf(far, "RTSP/1.0 %d Status\r\nCSeq: 1\r\nServer: %s\r\n\r\n", status, s.product)
		}
	}()
	return c, nil
}

func TestSessionsLeaveDrainingEdge(t *testing.T) {
	f := func(product string, first, second int32, wantLeave bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin=rtsp://10.0.0.1", "-origin=rtsp://10.0.0.2")
			servers := map[string]*fakeRTSPServer{
				"10.0.0.1:554": {product: product}, "10.0.0.2:554": {product: product},
			}
			b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) { return servers[addr].dial() }
			respond := func(first, second int32) {
				servers["10.0.0.1:554"].status.Store(first)
				servers["10.0.0.2:554"].status.Store(second)
			}
			respond(200, 200)
			proxytest.Background(t, b.Run)
			synctest.Wait()
			l := fakeLink(b, b.table.all()[0])
			respond(first, second)
			time.Sleep(time.Minute)
			// Even if all edges drain, they still get sessions.
			if got := firstChoices(t, b, 20); isLeaving(l) != wantLeave || b.Usable() != nil ||
				wantLeave && got["10.0.0.2:554"] != 20 {
				t.Errorf("%s, %d and %d: leaving %v, choices %v, %v", product, first, second, isLeaving(l), got,
					b.Usable())
			}
		})
	}
	f("Weir", 200, 200, false)
	f("Weir", 503, 200, true)
	f("Weir", 0, 200, true)
	f("Weir", 503, 503, false)
	f("Camera", 503, 200, false)
	f("Camera", 0, 200, false)
}
