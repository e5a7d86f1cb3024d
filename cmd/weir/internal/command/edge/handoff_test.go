//go:build e2e

package edge

import (
	"context"
	"io"
	"net"
	"testing"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A panickingMode has every stream. It panics on a lookup of /panic, and in ServeRTSP.
type panickingMode struct{ proxy.Handler }

func (panickingMode) Feeds(path string) bool {
	if path == "/panic" {
		panic("injected")
	}
	return true
}

func (panickingMode) ServeRTSP(context.Context, *proxy.RTSPConn) { panic("injected") }

func (panickingMode) Segments(string) func(io.Writer) error { return nil }

func endpointOf(l net.Listener) streamHandoffEndpoint {
	return streamHandoffEndpoint{Addr: l.Addr().String(), Secret: "secret"}
}

func TestHandoffPanicEndsOneConnection(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeRTSP)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	server := &streamHandoffServer{endpointOf(l), l, panickingMode{}, nil, nil, panics.Log}
	go server.serve(t.Context())
	client := &handoffClient{streamHandoffEndpoint: server.streamHandoffEndpoint}
	if client.dial(t.Context(), "/panic") != nil {
		t.Error("got a connection despite the panic")
	}
	panics.Expect("panickingMode.Feeds")
	var c net.Conn
	proxytest.WaitFor(t, "a connection", func() bool {
		c = client.dial(t.Context(), "/cam")
		return c != nil
	})
	player := proxytest.NewPlayer(t, c, "rtsp://old/cam")
	player.Send("DESCRIBE", "")
	player.WantEnd()
	panics.Expect("panickingMode.ServeRTSP")
}

// A segmentsMode has the segments of one stream.
type segmentsMode struct{ panickingMode }

func (segmentsMode) Feeds(string) bool { return false }

func (segmentsMode) Segments(id string) func(io.Writer) error {
	if id != "/my cam?channel=2" {
		return nil
	}
	return func(w io.Writer) error { _, err := io.WriteString(w, "window"); return err }
}

func TestHandoffPassesSegments(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	server := &streamHandoffServer{endpointOf(l), l, segmentsMode{}, nil, nil, zap.NewNop()}
	go server.serve(t.Context())
	client := &streamHandoffUpstream{older: newOlderProcesses(upgradeHandoffState{Streams: new(endpointOf(l))})}
	client.hasSameSource = func(context.Context, *olderProcess, string) bool { return true }
	if client.ReadOldProcess(t.Context(), "/other?") != nil || client.OldProcessFeeds(t.Context(), "/other") {
		t.Error("the old process has a stream that it does not know")
	}
	var r io.ReadCloser
	proxytest.WaitFor(t, "a connection", func() bool {
		r = client.ReadOldProcess(t.Context(), "/my cam?channel=2")
		return r != nil
	})
	defer r.Close()
	if b, err := io.ReadAll(r); string(b) != "window" {
		t.Errorf("read %q, %v", b, err)
	}
}
