package edge

import (
	"context"
	"net"
	"testing"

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

func TestHandoffPanicEndsOneConnection(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeRTSP)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	server := &streamHandoffServer{streamHandoffEndpoint{l.Addr().String(), "secret"}, l, panickingMode{}, panics.Log}
	go server.serve(t.Context())
	client := &streamHandoffUpstream{streamHandoffEndpoint: server.streamHandoffEndpoint}
	if client.dialOldProcess(t.Context(), "/panic") != nil {
		t.Error("got a connection despite the panic")
	}
	panics.Expect("panickingMode.Feeds")
	var c net.Conn
	proxytest.WaitFor(t, "a connection", func() bool {
		c = client.dialOldProcess(t.Context(), "/cam")
		return c != nil
	})
	player := proxytest.NewPlayer(t, c, "rtsp://old/cam")
	player.Send("DESCRIBE", "")
	player.WantEnd()
	panics.Expect("panickingMode.ServeRTSP")
}
