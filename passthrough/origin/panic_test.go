package origin

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/health"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A panicConn panics when it is read.
type panicConn struct{ net.Conn }

func (panicConn) Read([]byte) (int, error)    { panic("injected") }
func (panicConn) Write(b []byte) (int, error) { return len(b), nil }
func (panicConn) Close() error                { return nil }

func TestPanicFailsOneProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		panics := proxytest.WatchPanics(t, proxy.ScopeProbe)
		b, cam := balancerWithLog(t, panics.Log, "-origin", "rtsp://192.0.2.7"), &fakeCamera{}
		var dials atomic.Int32
		b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if dials.Add(1) == 1 {
				return panicConn{}, nil
			}
			return cam.dial(ctx, network, addr)
		}
		proxytest.Background(t, b.Run)
		panics.Expect("panicConn.Read")
		time.Sleep(time.Minute)
		b.Ping()
		if s := status(b)[0]; s.State != health.Up || s.ProbeFailures != 1 {
			t.Errorf("status = %+v, want up after one failed probe", s)
		}
	})
}

type panicTransport struct{ httpclient.Transport }

func (panicTransport) RoundTrip(*http.Request) (*http.Response, error) { panic("injected") }

// Hedged requests and range requests for a stalled body run on timer goroutines. If they panic, the first origin
// still completes the response.
func TestPanicInBackgroundRequest(t *testing.T) {
	for _, stall := range []string{"header", "body"} {
		synctest.Test(t, func(t *testing.T) {
			panics, l := proxytest.WatchPanics(t, proxy.ScopeHTTP), proxytest.NewPipeListener()
			s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Etag", `"1"`)
				w.Header().Set("Content-Length", "2")
				fmt.Fprint(w, "a")
				if stall == "body" {
					w.(http.Flusher).Flush()
				}
				time.Sleep(5 * time.Second)
				fmt.Fprint(w, "b")
			})}
			go s.Serve(l) //nolint:errcheck // runs until Close
			defer s.Close()
			b := balancerWithLog(t, panics.Log, roundRobinFlag, "-origin", "http://192.0.2.7", "-origin",
				"http://192.0.2.8")
			b.Dial = l.DialContext
			b.table.all()[1].http = panicTransport{b.table.all()[1].http}
			res, err := b.RoundTrip(newRequest(t, http.MethodGet, "/file", nil))
			proxytest.Must(t, err)
			defer res.Body.Close()
			if body, err := io.ReadAll(res.Body); string(body) != "ab" || err != nil {
				t.Errorf("stalled %s: read %q, %v", stall, body, err)
			}
			panics.Expect("panicTransport.RoundTrip")
		})
	}
}
