package forward_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/protocol/forward"
	"weir/proxy/proxytest"
)

type panickingStats struct{}

func (panickingStats) Sent(int) { panic("injected") }
func (panickingStats) Failed()  {}

func TestPanicEndsOnlyItsTunnel(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeHTTP)
	up := upstream(t, upgradeHandler(t, func(_ net.Conn, br *bufio.Reader) { _, _ = io.Copy(io.Discard, br) }))
	h := forward.New(forward.Options{Upstream: up, ID: "edge", Log: panics.Log})
	e := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.Serve(w, r, panickingStats{}) }),
		false)
	_, br := upgrade(t, e, "")
	if _, err := io.ReadAll(br); proxytest.TimedOut(err) {
		t.Error("the connection is still open")
	}
	panics.Expect("upgradedConn")
}

type panickingFlusher struct{ http.ResponseWriter }

func (panickingFlusher) Flush() { panic("injected") }

func TestPanicInTimedFlushAbortsResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		panics := proxytest.WatchPanics(t, proxy.ScopeHTTP)
		body, origin := io.Pipe()
		time.AfterFunc(time.Second, func() { origin.Close() })
		up := &proxytest.Upstream{RoundTripFunc: func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: 200, Header: http.Header{}, ContentLength: 1, Body: body}, nil
		}}
		defer func() {
			if v := recover(); v != http.ErrAbortHandler {
				t.Errorf("recovered %v, want http.ErrAbortHandler", v)
			}
			panics.Expect("FlushError")
		}()
		h := forward.New(forward.Options{Upstream: up, ID: "edge", Log: panics.Log})
		h.ServeHTTP(panickingFlusher{httptest.NewRecorder()}, httptest.NewRequest("GET", "/x", nil))
	})
}
